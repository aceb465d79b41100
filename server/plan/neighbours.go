package plan

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/sites"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// neighbours finds what the changes of one request do through other objects: to the pools that refer to a changed pool, live in a
// changed network or share a VPN. Firewalls are here too, because their rules name such objects.
type neighbours struct {
	before, after *state.Snapshot
	// sees reports whether the caller may know of a pool, and gone whether the caller has hung up.
	sees func(pool string) bool
	gone func() bool
	lose func(kind LossKind, pool, subject string)
	// uses returns the references of all pools by what they refer to.
	uses func() map[firewall.Source][]use
	// compared are the pools whose firewall an earlier change has covered. originsTold is the same for the cluster's zones.
	compared    map[string]bool
	originsTold bool
}

// use is a part of a pool that depends on the machines of a pool or role.
type use struct {
	pool, part string
	// follows is what happens when those machines change, and loses what happens when they are gone.
	follows, loses string
	// restarts means that a service restarts then.
	restarts bool
}

func newNeighbours(ctx context.Context, r *Plan) *neighbours {
	return &neighbours{
		before: r.Before, after: r.After, compared: map[string]bool{},
		lose: r.lose, sees: r.Sees, gone: func() bool { return ctx.Err() != nil },
		uses: sync.OnceValue(func() map[firewall.Source][]use {
			all := map[firewall.Source][]use{}
			for p := range r.After.Pools() {
				addUses(all, p)
			}
			return all
		}),
	}
}

// addUses adds a pool's references, including those to itself.
func addUses(all map[firewall.Source][]use, p *provisionrv1.Pool) {
	name, spec := p.GetMetadata().GetName(), p.GetSpec()
	add := func(target firewall.Source, part, follows, loses string) {
		all[target] = append(all[target], use{pool: name, part: part, follows: follows, loses: loses})
	}
	for _, site := range sites.Templates(spec) {
		listed := tmpl.Pools(site.Text)
		if strings.Contains(site.Text, ".Members") {
			listed = append(listed, name)
		}
		for _, pool := range listed {
			what, target := site.Kind+" "+site.Name, poolSource(pool)
			then, restarts := sequel(spec, site)
			all[target] = append(all[target], use{
				pool: name, part: site.Kind + "/" + site.Name, restarts: restarts,
				follows: what + " is rendered again" + then, loses: what + " no longer lists these machines" + then,
			})
		}
	}
	for _, s := range spec.GetServices() {
		for _, w := range s.GetWaitFor() {
			add(poolSource(w.GetPool()), "waitFor/"+s.GetName(), "",
				"service "+s.GetName()+" cannot start any more, because it waits for this pool")
		}
	}
	rules, _ := firewall.Parse(spec.GetFirewall()) // Validation has checked it.
	for _, r := range slices.Concat(rules.Rules, rules.Egress) {
		loses := "firewall rule " + r.Name + " no longer matches these machines"
		if r.Drop {
			loses += ", so a cloud may no longer keep out the rest of their network"
		}
		for _, s := range r.From {
			switch s.Kind {
			case firewall.Self:
				s = poolSource(name)
			case firewall.Machine:
				pool, _ := firewall.SplitSlot(s.Name)
				s = poolSource(pool)
			}
			if s.Kind == firewall.Pool || s.Kind == firewall.Role {
				add(s, "rule/"+r.Name, "firewall rule "+r.Name+" follows these machines", loses)
			}
		}
	}
}

func poolSource(name string) firewall.Source { return firewall.Source{Kind: firewall.Pool, Name: name} }

// sequel names the services that restart or reload when a template yields another text, as the end of a sentence.
func sequel(pool *provisionrv1.PoolSpec, site sites.Site) (end string, restarts bool) {
	field := site.Path[strings.LastIndexByte(site.Path, '.')+1:]
	switch {
	case site.Kind == "service" && (field == "content" || field == "override"):
		return ", which restarts it", true
	case site.Kind != "file" || field == "validate":
		return "", false
	}
	watchable := spec.WatchableOf(pool)
	var restarted, reloaded []string
	for _, s := range pool.GetServices() {
		switch {
		case slices.Contains(watchable.Covered(s.GetRestartOn()), site.Name):
			restarted = append(restarted, s.GetName())
		case slices.Contains(watchable.Covered(s.GetReloadOn()), site.Name):
			reloaded = append(reloaded, s.GetName())
		}
	}
	for _, c := range pool.GetCommands() {
		if slices.Contains(watchable.Covered(c.GetRunOn()), site.Name) {
			restarted = distinct(append(restarted, c.GetBefore()...))
		}
	}
	joint := ", which"
	if restarted != nil {
		end, joint = ", which restarts "+strings.Join(restarted, ", "), " and"
	}
	if reloaded != nil {
		end += joint + " reloads " + strings.Join(reloaded, ", ")
	}
	return end, restarted != nil
}

// usesOf returns the references to some roles and, unless it is "", to a pool.
func (n *neighbours) usesOf(pool string, roles []string) []use {
	all := slices.Clone(n.uses()[poolSource(pool)])
	for _, role := range roles {
		all = append(all, n.uses()[firewall.Source{Kind: firewall.Role, Name: role}]...)
	}
	return all
}

// describe adds the losses and effects of any change but the deletion of a pool. turnover says that machines come or go.
func (n *neighbours) describe(c *provisionrv1.Change, turnover bool) {
	switch c.Kind {
	case "Pool":
		n.changePool(c, turnover)
	case "Network":
		n.changeNetwork(c)
		n.changeOrigins(c)
	case "Vpn":
		n.changeVpn(c)
		n.changeOrigins(c)
	case "VpnPeer":
		n.changePeers(c, n.before.VpnPeer(c.Name).GetSpec().GetVpn(), n.after.VpnPeer(c.Name).GetSpec().GetVpn())
	case "Zone":
		n.changeOrigins(c)
		n.changeZone(c)
	}
}

func (n *neighbours) changePool(c *provisionrv1.Change, turnover bool) {
	was, is := n.before.Pool(c.Name).GetSpec(), n.after.Pool(c.Name).GetSpec()
	n.compare(c, c.Name)
	n.enterZone(c)
	target, roles := "", slices.Concat(missing(was.GetRoles(), is.GetRoles(), itself), missing(is.GetRoles(), was.GetRoles(), itself))
	if turnover || was == nil {
		target, roles = c.Name, slices.Concat(is.GetRoles(), missing(was.GetRoles(), is.GetRoles(), itself))
	}
	for _, u := range n.usesOf(target, roles) {
		n.compare(c, u.pool)
		if u.follows != "" && n.before.Pool(u.pool) != nil {
			n.atOnce(c, u.pool, u.follows)
			if overview := OverviewOf(c); u.restarts {
				overview.Interruptions = distinct(append(overview.Interruptions, c.Effects[len(c.Effects)-1]))
			}
		}
	}
	if turnover || !proto.Equal(was.GetVpn(), is.GetVpn()) {
		n.changePeers(c, was.GetVpn().GetName(), is.GetVpn().GetName())
	}
	c.Effects, c.Losses = distinct(c.Effects), distinct(c.Losses)
}

// losePool adds what other pools lose with a deleted one.
func (n *neighbours) losePool(pool *provisionrv1.Pool, c *provisionrv1.Change) {
	for _, u := range n.usesOf(c.Name, pool.GetSpec().GetRoles()) {
		if u.pool != c.Name {
			n.lose(ReferenceBroken, u.pool, u.part)
			c.Losses = append(c.Losses, n.line(c, u.pool, u.loses))
			if overview := OverviewOf(c); u.restarts {
				overview.Interruptions = distinct(append(overview.Interruptions, n.line(c, u.pool, u.follows)))
			}
		}
	}
	if vpn := pool.GetSpec().GetVpn(); vpn.GetGateway() || vpn.GetRelay() {
		c.Losses = append(c.Losses, fmt.Sprintf("vpn %s loses these machines as gateways and relays", vpn.GetName()))
	}
	n.changePeers(c, pool.GetSpec().GetVpn().GetName(), "")
	c.Losses = distinct(c.Losses)
}

func (n *neighbours) within(network string) func(*provisionrv1.Pool) bool {
	return func(p *provisionrv1.Pool) bool { return n.after.NetworkOf(p).GetMetadata().GetName() == network }
}

// catchUpWith reports whether a change is of a network that has a pool with earlier settings. Applying it ends that.
func (n *neighbours) catchUpWith(c *provisionrv1.Change) bool {
	return c.Kind == "Network" && slices.ContainsFunc(n.existing(n.within(c.Name)), n.getsSettings)
}

// getsSettings reports whether a pool gets other settings of its network as a new generation.
func (n *neighbours) getsSettings(pool string) bool {
	return reconfigured(n.before, n.after, pool) && len(settingsFields(n.before, n.after,
		n.before.CurrentRevision(n.before.Pool(pool)), n.after.CurrentRevision(n.after.Pool(pool)))) > 0
}

// changeNetwork describes a change of a network to the pools in it.
func (n *neighbours) changeNetwork(c *provisionrv1.Change) {
	// The other fields of a network reach machines as a generation, or only at their launch.
	atOnce := slices.ContainsFunc(c.Fields, func(f *provisionrv1.FieldChange) bool { return f.GetPath() == "spec.cidr" })
	for _, pool := range n.existing(n.within(c.Name)) {
		n.compare(c, pool)
		if generation := n.after.Pool(pool).GetMetadata().GetGeneration(); n.getsSettings(pool) {
			c.Effects = append(c.Effects, n.line(c, pool, fmt.Sprintf("the new settings roll out as revision %d", generation)))
		}
		if atOnce {
			n.atOnce(c, pool, "the new range applies at once, without a first wave or approval")
		}
	}
}

// changePeers names the other pools of the VPNs that something leaves and joins.
func (n *neighbours) changePeers(c *provisionrv1.Change, left, joined string) {
	for _, vpn := range slices.Compact([]string{left, joined}) {
		if vpn == "" {
			continue
		}
		for _, pool := range n.existing(func(p *provisionrv1.Pool) bool { return p.GetSpec().GetVpn().GetName() == vpn }) {
			n.atOnce(c, pool, "the peers in vpn "+vpn+" change")
		}
	}
}

// changeOrigins names the zones that machines start or stop asking the servers about. A new zone hides a public one of its name.
func (n *neighbours) changeOrigins(c *provisionrv1.Change) {
	if n.originsTold || len(n.existing(func(*provisionrv1.Pool) bool { return true })) == 0 {
		return
	}
	n.originsTold = true
	effects, was, is := (*listing)(&c.Effects), dnszone.Origins(n.before), dnszone.Origins(n.after)
	effects.some("all machines ask the cluster for names in", missing(is, was, itself))
	effects.some("all machines stop asking the cluster for names in", missing(was, is, itself))
}

// existing returns the names of the pools that exist already and will match.
func (n *neighbours) existing(matches func(*provisionrv1.Pool) bool) (names []string) {
	for p := range n.after.Pools() {
		if name := p.GetMetadata().GetName(); n.before.Pool(name) != nil && matches(p) {
			names = append(names, name)
		}
	}
	return names
}

// line says what a change does to a pool. Of a pool that the caller may not see, it says only that there is one.
func (n *neighbours) line(c *provisionrv1.Change, pool, text string) string {
	switch {
	case c.Kind == "Pool" && c.Name == pool:
		return text
	case !n.sees(pool):
		return "a pool that you cannot see is affected"
	}
	return "pool " + pool + ": " + text
}
