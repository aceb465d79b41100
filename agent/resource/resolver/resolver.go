package resolver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// UpstreamsPath lists the DNS servers that the machine used before, one address a line.
const UpstreamsPath = conffile.UpstreamsPath

const (
	confPath     = "/etc/resolv.conf"
	uplinkPath   = "/run/systemd/resolve/resolv.conf"
	stubLink     = "../run/systemd/resolve/stub-resolv.conf"
	dropInPath   = "/etc/systemd/resolved.conf.d/provisionr.conf"
	resolvedUnit = "systemd-resolved.service"

	managerDir   = "/run/NetworkManager"
	managerUnit  = "NetworkManager.service"
	managerConf  = "/etc/NetworkManager/conf.d/provisionr.conf"
	headPath     = "/etc/resolvconf/resolv.conf.d/head"
	settingsPath = "/etc/resolvconf.conf"
	// maxConf bounds what is read of a resolv.conf.
	maxConf = 64 << 10
)

// Kind registers the package with the agent.
var Kind = resource.Kind{Name: "resolver", BeforeServices: true, New: New, Adopt: adopt, Losses: losses, Leave: leave, Proofs: []prove.Proof{proof}}

// New returns the resolver resource, unless the cluster has no zones.
func New(s *desired.State, h *host.Host) []converge.Resource {
	zones := slices.Clone(s.Machine.GetZones())
	if len(zones) == 0 {
		return nil
	}
	slices.Sort(zones)
	return []converge.Resource{&resolver{host: h, state: s, zones: zones}}
}

// resolver is the resource that routes the machine's queries for the cluster's zones to the stub, the agent's DNS server on loopback.
type resolver struct {
	host  *host.Host
	state *desired.State
	zones []string
}

// Name implements converge.Resource.
func (r *resolver) Name() string { return "resolver/system" }

// Traits implements converge.Resource.
func (r *resolver) Traits() converge.Traits { return converge.Traits{Triggers: r.triggers()} }

func (r *resolver) triggers() []converge.Trigger {
	all := resource.OnFiles(confPath, uplinkPath, dropInPath, UpstreamsPath, managerConf, headPath, settingsPath)
	for _, name := range append([]string{resolvedUnit, RelaySocket}, wildcardServers...) {
		all = append(all, converge.Trigger{Kind: converge.OnUnit, Name: name})
	}
	return all
}

// plan lists the changes that the machine's resolver configuration needs.
type plan struct {
	// record is the file of upstreams; nil where none are known.
	record *conffile.File
	// noReloadFiles are files that change without a reload, in order.
	noReloadFiles []conffile.File
	// settings holds the configuration of the resolver or of the program that writes resolv.conf, if any. A reload applies it.
	settings *conffile.Set
	reload   func(ctx context.Context) error
	// stale means that this configuration was written but is not in effect.
	stale string
	// neededZone, if set, is a zone that the machine uses and that systemd-resolved must be restarted to route.
	neededZone string
	// conf is /etc/resolv.conf, or nil if another program writes it.
	conf *conffile.File
	// relink says that /etc/resolv.conf must lead to systemd-resolved.
	relink bool
}

func (r *resolver) plan(ctx context.Context) (*plan, error) {
	f, err := r.readFacts(ctx)
	if err != nil {
		return nil, err
	}
	m := detect(f)
	p := &plan{relink: m == resolvedBypassed}
	if up := upstreams(f, m); len(up) > 0 {
		var b strings.Builder
		for _, a := range up {
			b.WriteString(a.String() + "\n")
		}
		p.record = &conffile.File{Path: UpstreamsPath, Content: []byte(b.String())}
	}
	configure := func(path string, content []byte) {
		p.settings = conffile.NewSet(r.host, "resolver", conffile.File{Path: path, Content: content})
	}
	switch m {
	case resolved, resolvedBypassed:
		if err := r.planRoutes(p, f); err != nil {
			return nil, err
		}
	case networkManager:
		configure(managerConf, []byte(unmanagedConf))
		p.reload = func(ctx context.Context) error { return r.host.Units.ReloadOrRestart(ctx, managerUnit) }
		p.conf = &conffile.File{Path: confPath, Content: plainConf(f.conf), Keep: true}
	case debianResolvconf:
		configure(headPath, conffile.WithLine(f.head, headLine))
		p.reload = r.runResolvconf
	case openresolv:
		configure(settingsPath, conffile.WithLine(f.settings, settingsLine))
		p.reload = r.runResolvconf
	default:
		p.conf = &conffile.File{Path: confPath, Content: plainConf(f.conf), Keep: true}
	}
	servers := nameservers(f.conf)
	usesResolvconf := m == debianResolvconf || m == openresolv
	stubIsFirst := len(servers) > 0 && servers[0] == stub
	if usesResolvconf && !stubIsFirst {
		p.stale = confPath + ": does not have " + stub.String() + " as its first server"
	}
	return p, nil
}

// runResolvconf runs resolvconf to regenerate resolv.conf.
func (r *resolver) runResolvconf(ctx context.Context) error {
	_, err := command.Run(ctx, r.host, host.Command{Path: "resolvconf", Args: []string{"-u"}})
	return err
}

// Check implements converge.Resource.
func (r *resolver) Check(ctx context.Context) (converge.Change, error) {
	p, err := r.plan(ctx)
	if err != nil {
		return converge.Change{}, err
	}
	var diffs []string
	if v, err := r.findRival(ctx); err != nil {
		return converge.Change{}, err
	} else if v != nil {
		diffs = append(diffs, v.String())
	}
	for _, f := range []*conffile.File{p.record, p.conf} {
		if f == nil {
			continue
		}
		d, err := conffile.Check(r.host, f)
		if err != nil {
			return converge.Change{}, err
		}
		diffs = append(diffs, d)
	}
	if p.settings != nil {
		d, err := p.settings.Check()
		if err != nil {
			return converge.Change{}, err
		}
		diffs = append(diffs, d)
	}
	if p.relink {
		diffs = append(diffs, confPath+": bypasses systemd-resolved, wanted a link to "+stubLink)
	}
	relay, err := r.checkRelay(ctx)
	return converge.Change{
		Diff:      textdiff.Join(append(diffs, p.stale, relay)...),
		ApplyRest: r.applyRest, Interruptions: r.interruptions,
	}, err
}

// interruptions describes the restart of systemd-resolved that a new zone needs, if any. The agent defers that restart until the servers
// permit an interruption. The initial setup and repairs are not deferred.
func (r *resolver) interruptions(ctx context.Context) (interruption.List, error) {
	p, err := r.plan(ctx)
	if err != nil || p.neededZone == "" {
		return nil, err
	}
	return interruption.Restart([]string{resolvedUnit}, "this machine now uses the zone "+p.neededZone), nil
}

// applyRest applies everything except the restart that interruptions reports.
func (r *resolver) applyRest(ctx context.Context) error { return r.apply(ctx, false) }

// Apply implements converge.Resource.
func (r *resolver) Apply(ctx context.Context) error { return r.apply(ctx, true) }

// apply first records the upstream servers, which are lost afterwards, and starts the relay. Only then does it disable any other writer
// of resolv.conf and write the file.
func (r *resolver) apply(ctx context.Context, mayInterrupt bool) error {
	p, err := r.plan(ctx)
	if err != nil {
		return err
	}
	if p.record != nil {
		if err := conffile.Apply(r.host, p.record); err != nil {
			return err
		}
	}
	if err := r.claimPort(ctx); err != nil {
		return err
	}
	if err := conffile.NewSet(r.host, "resolver-zones", p.noReloadFiles...).Apply(nil); err != nil {
		return err
	}
	// Settings for a new zone restart systemd-resolved, so they wait until an interruption is permitted.
	if p.settings != nil && (mayInterrupt || p.neededZone == "") {
		reloaded := false
		err := p.settings.Apply(func() error {
			reloaded = true
			return p.reload(ctx)
		})
		// The settings were already written but are not in effect, so reload anyway.
		if err == nil && p.stale != "" && !reloaded {
			err = p.reload(ctx)
		}
		if err != nil {
			return fmt.Errorf("cannot route names to the stub: %w", err)
		}
	}
	if p.conf != nil {
		if err := conffile.Apply(r.host, p.conf); err != nil {
			return err
		}
	}
	if p.relink {
		if err := conffile.Keep(r.host, confPath); err != nil {
			return err
		}
		return conffile.ApplyLink(r.host, confPath, stubLink, nil)
	}
	return nil
}

func (r *resolver) readFacts(ctx context.Context) (facts, error) {
	var f facts
	for name, runs := range map[string]*bool{resolvedUnit: &f.resolvedRuns, managerUnit: &f.managerRuns} {
		if name == managerUnit && !conffile.Exists(r.host, managerDir) {
			continue // it has not run since the boot
		}
		u, err := r.host.Units.Unit(ctx, name)
		if err != nil {
			return facts{}, err
		}
		// Otherwise a restart would make the agent take resolv.conf away from the program for good.
		*runs = u.Runs() || u.Changing()
	}
	if f.resolvedRuns {
		f.displaced = serversToReplace(r.earlierSettings())
	}
	dir, base, err := conffile.Parent(r.host, confPath, false)
	if err != nil {
		return facts{}, err
	}
	defer dir.Close()
	if target, err := dir.Readlink(base); err == nil {
		f.target = target
	}
	conf := confPath
	if f.target != "" {
		conf = resolveLink(f.target)
	}
	for _, file := range []struct {
		path   string
		to     *string
		exists *bool
	}{
		{conf, &f.conf, nil}, {uplinkPath, &f.uplinks, nil}, {managerConf, nil, &f.unmanaged},
		{managerDir + "/no-stub-resolv.conf", &f.manager, nil},
		{headPath, &f.head, &f.hasHead}, {settingsPath, &f.settings, &f.hasSettings},
	} {
		b, err := conffile.Read(r.host, file.path, maxConf)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return facts{}, err
		}
		if file.to != nil {
			*file.to = string(b)
		}
		if file.exists != nil {
			*file.exists = err == nil
		}
	}
	return f, r.interfaces(&f)
}

// interfaces reads resolvconf's input. Debian's keeps it in interface, and openresolv in interfaces or keys.
func (r *resolver) interfaces(f *facts) error {
	for _, dir := range []string{"/run/resolvconf/interface", "/run/resolvconf/interfaces", "/run/resolvconf/keys"} {
		names, err := conffile.List(r.host, dir, "*")
		if err != nil {
			return err
		}
		for _, name := range names {
			b, err := conffile.Read(r.host, dir+"/"+name, maxConf)
			if err != nil {
				return err
			}
			f.interfaces += string(b) + "\n"
		}
	}
	return nil
}

// resolveLink returns the absolute target of a link in /etc.
func resolveLink(target string) string {
	if strings.HasPrefix(target, "/") {
		return target
	}
	return "/etc/" + target
}
