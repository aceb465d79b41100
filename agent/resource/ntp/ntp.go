package ntp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/formertime"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/linux"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// mark prefixes the lines that the agent comments out.
	mark = "#provisionr# "
	// maxMain bounds what is read of chrony.conf.
	maxMain = 1 << 20
)

// dropIn is the systemd drop-in for a machine that may not set the clock. It replaces the unit's condition and command.
const dropIn = `# Managed by provisionr-agent: this machine may not set the clock, so that chronyd only observes it.
[Unit]
ConditionCapability=

[Service]
ExecStart=
ExecStart=%s
`

// Kind registers the package with the agent.
var Kind = resource.Kind{Name: "ntp", BeforeServices: true, New: New, Leave: leave, Validate: validate, Proofs: []prove.Proof{{
	Name: agentv1.Proof_CLOCK, Patient: true,
	Judge: func(ctx context.Context, p *prove.Round) prove.Verdict {
		return p.UnlessFailing("ntp", p.Clock(ctx, p.State))
	},
}}}

func validate(s *desired.State, v *desired.Validator) {
	v.Each("time server", desired.AlphanumericOr("-_.:"), slices.Concat(s.Machine.NtpServers, s.Machine.NtpPools)...)
}

// New returns the time resource. It chooses the daemon at each check, because packages are installed first.
func New(s *desired.State, h *host.Host) []converge.Resource {
	c := &clock{host: h, servers: s.Machine.GetNtpServers(), pools: s.Machine.GetNtpPools(), pool: s.Pool}
	c.wanted, c.unwanted = listed(s.Pool.GetPackages(), "chrony")
	c.ownSources = slices.ContainsFunc(s.Pool.GetFiles(), func(f *agentv1.File) bool {
		return !f.GetAbsent() && path.Dir(f.Path) == debianChrony.sources
	})
	return []converge.Resource{c}
}

// clock is the resource that configures the time daemon and keeps it running.
type clock struct {
	host           *host.Host
	servers, pools []string
	// wanted and unwanted mean that the manifest lists the package chrony as present or as absent.
	wanted, unwanted bool
	// ownSources means that the manifest has files in sources.d, so that directory stays enabled.
	ownSources bool
	// pool has the manifest's files.
	pool *agentv1.PoolComponent
}

// Name implements converge.Resource.
func (c *clock) Name() string { return "ntp/clock" }

// Traits implements converge.Resource. The package brings the files that are changed here; servers may be names.
func (c *clock) Traits() converge.Traits {
	return converge.Traits{After: []string{"package", "resolver"}, Triggers: c.triggers()}
}

func (c *clock) triggers() []converge.Trigger {
	var all []converge.Trigger
	for _, d := range []daemon{debianChrony, fedoraChrony, timesyncd} {
		all = append(all, converge.Trigger{Kind: converge.OnUnit, Name: d.unit}, converge.Trigger{Kind: converge.OnFile, Name: d.ownPath})
		if d.mainPath != "" {
			all = append(all, converge.Trigger{Kind: converge.OnFile, Name: d.mainPath})
		}
	}
	return all
}

// daemon returns the chosen daemon and its unit's state, querying as few units as possible.
func (c *clock) daemon(ctx context.Context) (daemon, host.Unit, error) {
	f := facts{chronyWanted: c.wanted, chronyUnwanted: c.unwanted}
	units := make(map[daemon]host.Unit)
	for _, candidate := range []struct {
		daemon daemon
		exists *bool
	}{{debianChrony, &f.debian}, {fedoraChrony, &f.fedora}, {timesyncd, &f.timesyncd}} {
		u, err := c.host.Units.Unit(ctx, candidate.daemon.unit)
		if err != nil {
			return daemon{}, host.Unit{}, err
		}
		units[candidate.daemon] = u
		*candidate.exists = u.Load != "not-found" && u.Load != "masked"
		// The candidates are in order of preference, so the first that exists is enough, unless the manifest rules out chrony.
		if *candidate.exists && !c.unwanted {
			break
		}
	}
	f.dnf = !f.debian && conffile.Exists(c.host, "/etc/dnf/dnf.conf") && !conffile.Exists(c.host, "/var/lib/dpkg/status")
	d := choose(f)
	return d, units[d], nil
}

// files returns the daemon's desired files and whether it should run. systemd-timesyncd runs only if it may set the clock.
func (c *clock) files(d daemon) (*conffile.Set, bool, error) {
	hasSources := len(c.servers)+len(c.pools) > 0
	maySetClock, err := c.host.MaySetClock()
	if err != nil {
		return nil, false, err
	}
	if d == timesyncd {
		own := conffile.File{Path: d.ownPath, Content: timesyncdConf(c.servers, c.pools), Absent: !hasSources}
		return conffile.NewSet(c.host, "ntp", own), maySetClock, nil
	}
	outrank, err := c.imagePrefers(d)
	if err != nil {
		return nil, false, err
	}
	own := sources(c.servers, c.pools, outrank)
	// Without time servers in the desired state, keep using those of the daemon that chrony replaced.
	if former := c.formerSources(); !hasSources && former != "" {
		own, hasSources = append(own, former...), true
	}
	files := []conffile.File{
		{Path: d.ownPath, Content: own, Absent: !hasSources},
		{Path: d.dropInPath, Content: fmt.Appendf(nil, dropIn, d.command), Absent: maySetClock},
	}
	if c.ownSources {
		d.sources = ""
	}
	if resource.GivesWhole(c.pool, d.mainPath) {
		return conffile.NewSet(c.host, "ntp", files...), true, nil
	}
	if c.manifestHasFile(d.mainPath) {
		d.include = "" // The file's own resource would remove the line again.
	}
	now, err := conffile.Read(c.host, d.mainPath, maxMain)
	switch {
	case err == nil:
		main, err := conffile.Edited(c.host, d.mainPath, editMainConf(now, hasSources, d.include, d.sources))
		if err != nil {
			return nil, false, err
		}
		files = append(files, main)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, false, err
	}
	return conffile.NewSet(c.host, "ntp", files...), true, nil
}

// formerSources returns the servers of the daemon that chrony has replaced, unless the manifest has its own files for chrony.
func (c *clock) formerSources() string {
	if slices.ContainsFunc(c.pool.GetFiles(), func(f *agentv1.File) bool { return strings.HasPrefix(f.Path, "/etc/chrony") }) {
		return ""
	}
	return formertime.Load(c.host).Sources
}

// manifestHasFile reports whether the manifest has a file at a path.
func (c *clock) manifestHasFile(name string) bool {
	return slices.ContainsFunc(c.pool.GetFiles(), func(f *agentv1.File) bool { return f.Path == name })
}

// imagePrefers reports whether the image configures a preferred source in a file that the agent leaves active. Cloud images do this for
// their cloud's time service: Ubuntu in conf.d, and Amazon Linux in /run/chrony.d. Azure's images have the hypervisor's clock in
// chrony.conf. Unless the pool's servers outrank it, the machine would follow that source while its clock is checked against the pool's
// servers.
func (c *clock) imagePrefers(d daemon) (bool, error) {
	main, err := conffile.ReadOptional(c.host, d.mainPath, maxMain)
	if err != nil {
		return false, err
	}
	// Keep the server lines of an earlier agent unchanged, because upgrading the agent must not restart chronyd.
	inForce := includesFile(string(main), d.ownPath) && c.writtenWithoutPrefer(d)
	if !inForce && !c.manifestHasFile(d.mainPath) && hasPreferredSource(string(editMainConf(main, true, "", ""))) {
		return true, nil
	}
	dirs := []string{path.Dir(d.ownPath), "/run/chrony.d"}
	if c.ownSources && d.sources != "" {
		dirs = append(dirs, d.sources)
	}
	for _, dir := range dirs {
		names, err := conffile.List(c.host, dir, "*")
		if err != nil {
			return false, err
		}
		for _, name := range names {
			name = dir + "/" + name
			if name == d.ownPath || c.manifestHasFile(name) {
				continue
			}
			// A link to nothing or to a directory is no source for chronyd either.
			conf, err := c.host.ReadFile(name)
			if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EISDIR) {
				return false, err
			}
			if hasPreferredSource(string(conf)) && !c.writtenDespitePreferred(d, name) {
				return true, nil
			}
		}
	}
	return false, nil
}

// writtenDespitePreferred reports whether the agent's file was written without "prefer trust" although the file with a preferred source
// already existed, as agent 0.2.0 did. Such a file is kept until the servers change, because upgrading the agent must not restart
// chronyd.
func (c *clock) writtenDespitePreferred(d daemon, preferred string) bool {
	if !c.writtenWithoutPrefer(d) {
		return false
	}
	own, ownErr := conffile.Stat(c.host, d.ownPath)
	other, otherErr := conffile.Stat(c.host, preferred)
	return ownErr == nil && otherErr == nil && linux.Mtime(&own).After(linux.Mtime(&other))
}

// writtenWithoutPrefer reports whether the agent's file lists the pool's current servers without "prefer trust".
func (c *clock) writtenWithoutPrefer(d daemon) bool {
	now, err := c.host.ReadFile(d.ownPath)
	return err == nil && slices.Equal(now, sources(c.servers, c.pools, false))
}

// Check implements converge.Resource.
func (c *clock) Check(ctx context.Context) (converge.Change, error) {
	d, u, err := c.daemon(ctx)
	// The zero daemon means that there is no time daemon to manage.
	if err != nil || d == (daemon{}) {
		return converge.Change{}, err
	}
	set, runs, err := c.files(d)
	if err != nil {
		return converge.Change{}, err
	}
	diff, err := set.Check()
	if err != nil {
		return converge.Change{}, err
	}
	if !runs {
		return converge.Change{Diff: diff}, nil
	}
	return converge.Change{Diff: textdiff.Join(diff, unitDiff(d.unit, u))}, nil
}

func unitDiff(unit string, u host.Unit) string {
	switch {
	case u.Load == "not-found":
		return unit + ": not installed"
	case u.Active != "active":
		return unit + " is " + u.Active + ", wanted active"
	case u.File != "enabled":
		return unit + " is " + u.File + ", wanted enabled"
	}
	return ""
}

// Apply implements converge.Resource.
func (c *clock) Apply(ctx context.Context) error {
	d, _, err := c.daemon(ctx)
	if err != nil || d == (daemon{}) {
		return err
	}
	set, runs, err := c.files(d)
	if err != nil {
		return err
	}
	restarted := false
	// The callback activates changed files.
	err = set.Apply(func() error {
		if err := c.host.Units.DaemonReload(ctx); err != nil || !runs {
			return err
		}
		restarted = true
		return c.host.Units.Restart(ctx, d.unit)
	})
	if err != nil {
		return fmt.Errorf("cannot configure %s: %w", d.name, err)
	}
	if !runs {
		return nil
	}
	u, err := c.host.Units.Unit(ctx, d.unit)
	if err != nil {
		return err
	}
	if u.File != "enabled" {
		if err := c.host.Units.Enable(ctx, d.unit); err != nil {
			return err
		}
	}
	if u.Active != "active" && !restarted {
		return c.host.Units.Start(ctx, d.unit)
	}
	return nil
}
