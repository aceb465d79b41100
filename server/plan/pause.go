package plan

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

// addImmediateEffect adds to the plan an effect that reaches a pool's machines immediately, without a rollout.
//
// An operator who has paused a pool's rollouts may expect its machines not to change. Some changes to shared objects, such as VPNs and
// DNS zones, reach them anyway, so the plan points that out. In these messages, a pause "holds" a change if it defers the change.
func (n *indirectEffects) addImmediateEffect(c *provisionrv1.Change, pool, text string) {
	if n.after.Paused(n.after.Pool(pool)) {
		text += "; its pause does not hold this, except for restarts"
	}
	c.Effects = append(c.Effects, n.formatForPool(c, pool, text))
}

// describeVpn says which of a VPN's new settings apply immediately, and which are deferred until its paused pools are resumed.
func (n *indirectEffects) describeVpn(c *provisionrv1.Change) {
	inForce := n.after.VpnInForce(c.Name)
	immediate, deferred := vpnFields(n.before.VpnInForce(c.Name), inForce), vpnFields(inForce, n.after.Vpn(c.Name))
	for _, pool := range n.existingPools(func(p *provisionrv1.Pool) bool { return p.GetSpec().GetVpn().GetName() == c.Name }) {
		n.describeFirewall(c, pool)
		if immediate != "" {
			n.addImmediateEffect(c, pool, "the new settings ("+immediate+") apply at once, without a first wave or approval")
		}
	}
	if deferred == "" {
		return
	}
	for _, pool := range brake.PoolsKeepingVpn(n.after, c.Name) {
		c.Effects = append(c.Effects,
			n.formatForPool(c, pool, "its pause holds the new settings ("+deferred+") for the whole vpn, until `provisionr rollout resume`"))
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

// describeZone describes how a change to a DNS zone affects paused pools. A pause can defer a new domain, but not a change of records,
// because all DNS clients get the same answers.
func (n *indirectEffects) describeZone(c *provisionrv1.Change) {
	was, is := n.before.Zone(c.Name), n.after.Zone(c.Name)
	if was.GetMetadata().GetGeneration() == is.GetMetadata().GetGeneration() {
		return
	}
	for _, pool := range n.existingPools(n.after.Paused) {
		if pauseDefersZone(n.after, pool, is) {
			c.Effects = append(c.Effects,
				n.formatForPool(c, pool, "its pause keeps "+is.GetSpec().GetDomain()+" from its machines, until `provisionr rollout resume`"))
		}
		resolvedBefore := was != nil && !pauseDefersZone(n.before, pool, was)
		resolvedAfter := is != nil && !pauseDefersZone(n.after, pool, is)
		if resolvedBefore || resolvedAfter {
			n.addImmediateEffect(c, pool, "its machines get the new answers at once")
		}
	}
}

// describeZoneSwitch reports a side effect of moving a pool into another DNS zone. The machines of paused pools that did not resolve
// that zone yet start resolving it immediately, despite the pause.
func (n *indirectEffects) describeZoneSwitch(c *provisionrv1.Change) {
	name := n.after.ZoneName(n.after.Pool(c.Name))
	if name == n.before.ZoneName(n.before.Pool(c.Name)) {
		return
	}
	for _, pool := range n.existingPools(n.after.Paused) {
		if zone := n.after.Zone(name); pauseDefersZone(n.before, pool, zone) {
			n.addImmediateEffect(c, pool, "its machines ask the cluster for names in "+zone.GetSpec().GetDomain())
		}
	}
}

// pauseDefersZone reports whether a pool's pause keeps its machines from resolving a zone through the cluster.
func pauseDefersZone(s *state.Snapshot, pool string, zone *provisionrv1.Zone) bool {
	return slices.Contains(s.Pool(pool).GetRollout().GetHeldDomains(), zone.GetSpec().GetDomain())
}
