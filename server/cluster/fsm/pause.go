package fsm

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/replay"
)

// frozenVpnSpec returns the spec that machines must keep using after a VPN is changed, or nil if the change takes effect immediately.
// present is nil for a new VPN.
//
// An operator pauses a pool's rollouts to keep its machines as they are. VPN and DNS settings reach machines outside rollouts, so they
// have to be deferred separately. While any pool in the VPN is paused, the old spec is stored in Vpn.Held and stays in force.
func (a *applier) frozenVpnSpec(present, wanted *provisionrv1.Vpn) *provisionrv1.VpnSpec {
	inForce := cmp.Or(present.GetHeld(), present.GetSpec())
	same := proto.Equal(inForce, wanted.GetSpec())
	if same || a.Replays(replay.PausesIgnoreNetworks) || brake.PoolsKeepingVpn(&a.Snapshot, wanted.GetMetadata().GetName()) == nil {
		return nil
	}
	return inForce
}

// deferDomain adds the domain of a DNS zone that is about to be stored to Rollout.HeldDomains of each paused pool. Their machines then
// do not resolve the domain through the cluster yet, because the zone may shadow external names that they use.
func (a *applier) deferDomain(domain string) {
	if a.Replays(replay.PausesIgnoreNetworks) {
		return
	}
	var enclosing []string
	for z := range a.Zones() {
		if other := z.GetSpec().GetDomain(); strings.HasSuffix("."+domain, "."+other) {
			enclosing = append(enclosing, other)
		}
	}
	for p := range a.Pools() {
		deferred := p.GetRollout().GetHeldDomains()
		resolvesAlready := slices.ContainsFunc(enclosing, func(other string) bool { return !slices.Contains(deferred, other) })
		if brake.On(&a.Snapshot, p, nil).Stop(brake.ChangeNetwork) && !resolvesAlready && !slices.Contains(deferred, domain) {
			a.setDeferredDomains(p, append(slices.Clone(deferred), domain))
		}
	}
}

// releaseDeferred runs after a command, and lets deferred VPN settings and domains take effect if the reason to defer them has ended.
func (a *applier) releaseDeferred(c *raftlogv1.Command) {
	changesPause := c.GetSteerRollout() != nil && c.GetSteerRollout().Paused != nil
	if !changesPause && c.GetApplyObjects() == nil && c.GetDeleteObject() == nil {
		return
	}
	for vpn := range a.Vpns() {
		if vpn.GetHeld() != nil && brake.PoolsKeepingVpn(&a.Snapshot, vpn.GetMetadata().GetName()) == nil {
			vpn = state.ShallowCopy(vpn)
			vpn.Held = nil
			a.Put(vpn)
		}
	}
	if a.findPool(func(p *provisionrv1.Pool) bool { return len(p.GetRollout().GetHeldDomains()) > 0 }) == "" {
		return
	}
	unused := a.unusedDomains()
	for p := range a.Pools() {
		deferred := p.GetRollout().GetHeldDomains()
		waits := brake.On(&a.Snapshot, p, nil).Stop(brake.ChangeNetwork)
		stillDeferred := slices.DeleteFunc(slices.Clone(deferred), func(domain string) bool { return !waits || !unused[domain] })
		if len(stillDeferred) < len(deferred) {
			a.setDeferredDomains(p, stillDeferred)
		}
	}
}

// unusedDomains returns the domains of the zones that no pool uses. Only they may be deferred, because machines must be able to resolve
// each other's names.
func (a *applier) unusedDomains() map[string]bool {
	unused := map[string]bool{}
	for z := range a.Zones() {
		unused[z.GetSpec().GetDomain()] = true
	}
	for p := range a.Pools() {
		delete(unused, a.Zone(a.ZoneName(p)).GetSpec().GetDomain())
	}
	return unused
}

// setDeferredDomains sets a pool's Rollout.HeldDomains, unless the pool is being deleted. The pool's version is not incremented, so
// that users' conditional writes do not fail.
func (a *applier) setDeferredDomains(present *provisionrv1.Pool, domains []string) {
	if pool, err := a.editRollout(present.GetMetadata().GetName(), 0); err == nil {
		pool.Metadata, pool.Rollout.HeldDomains = present.GetMetadata(), domains
		a.Put(pool)
	}
}
