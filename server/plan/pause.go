package plan

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// atOnce adds an effect that reaches a pool without a generation.
func (n *neighbours) atOnce(c *provisionrv1.Change, pool, text string) {
	if n.after.Paused(n.after.Pool(pool)) {
		text += "; its pause does not hold this, except for restarts"
	}
	c.Effects = append(c.Effects, n.line(c, pool, text))
}

// changeVpn says which of a VPN's settings apply at once, and which wait for a pause to end.
func (n *neighbours) changeVpn(c *provisionrv1.Change) {
	inForce := n.after.VpnInForce(c.Name)
	now, later := vpnFields(n.before.VpnInForce(c.Name), inForce), vpnFields(inForce, n.after.Vpn(c.Name))
	for _, pool := range n.existing(func(p *provisionrv1.Pool) bool { return p.GetSpec().GetVpn().GetName() == c.Name }) {
		if n.compare(c, pool); now != "" {
			n.atOnce(c, pool, "the new settings ("+now+") apply at once, without a first wave or approval")
		}
	}
	if later == "" {
		return
	}
	for _, pool := range n.after.PausedIn(c.Name) {
		c.Effects = append(c.Effects,
			n.line(c, pool, "its pause holds the new settings ("+later+") for the whole vpn, until `provisionr rollout resume`"))
	}
}

// vpnFields names the fields that differ between the specs of two versions of a VPN.
func vpnFields(was, is *provisionrv1.Vpn) string {
	bare := func(v *provisionrv1.Vpn) *provisionrv1.Object {
		return state.ObjectOf(&provisionrv1.Vpn{Spec: v.GetSpec()})
	}
	var names []string
	for _, f := range spec.Diff(bare(was), bare(is)) {
		name, _, _ := strings.Cut(strings.TrimPrefix(f.GetPath(), "spec."), "[")
		names = append(names, name)
	}
	return strings.Join(distinct(names), ", ")
}

// changeZone says what paused pools notice of a change to a zone. Its records are the same for everybody who asks.
func (n *neighbours) changeZone(c *provisionrv1.Change) {
	was, is := n.before.Zone(c.Name), n.after.Zone(c.Name)
	if was.GetMetadata().GetGeneration() == is.GetMetadata().GetGeneration() {
		return
	}
	for _, pool := range n.existing(n.after.Paused) {
		if holds(n.after, pool, is) {
			c.Effects = append(c.Effects,
				n.line(c, pool, "its pause keeps "+is.GetSpec().GetDomain()+" from its machines, until `provisionr rollout resume`"))
		}
		if was != nil && !holds(n.before, pool, was) || is != nil && !holds(n.after, pool, is) {
			n.atOnce(c, pool, "its machines get the new answers at once")
		}
	}
}

// enterZone names the paused pools that get a zone because a pool's machines will have their names in it.
func (n *neighbours) enterZone(c *provisionrv1.Change) {
	name := n.after.ZoneName(n.after.Pool(c.Name))
	if name == n.before.ZoneName(n.before.Pool(c.Name)) {
		return
	}
	for _, pool := range n.existing(n.after.Paused) {
		if zone := n.after.Zone(name); holds(n.before, pool, zone) {
			n.atOnce(c, pool, "its machines ask the cluster for names in "+zone.GetSpec().GetDomain())
		}
	}
}

func holds(s *state.Snapshot, pool string, zone *provisionrv1.Zone) bool {
	return slices.Contains(s.Pool(pool).GetRollout().GetHeldDomains(), zone.GetSpec().GetDomain())
}
