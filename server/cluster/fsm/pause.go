package fsm

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// heldSpec returns Vpn.held for a VPN that is applied. present is nil if it is new.
func (a *applier) heldSpec(present, wanted *provisionrv1.Vpn) *provisionrv1.VpnSpec {
	held := cmp.Or(present.GetHeld(), present.GetSpec())
	same := proto.Equal(held, wanted.GetSpec())
	if same || a.FeatureLevel() < state.LevelPauses || a.PausedIn(wanted.GetMetadata().GetName()) == nil {
		return nil
	}
	return held
}

// holdDomain keeps the domain of a zone that is about to be stored from paused pools, because it may hide names that they use.
func (a *applier) holdDomain(domain string) {
	if a.FeatureLevel() < state.LevelPauses {
		return
	}
	var above []string
	for z := range a.Zones() {
		if other := z.GetSpec().GetDomain(); strings.HasSuffix("."+domain, "."+other) {
			above = append(above, other)
		}
	}
	for p := range a.Pools() {
		held := p.GetRollout().GetHeldDomains()
		asksAlready := slices.ContainsFunc(above, func(other string) bool { return !slices.Contains(held, other) })
		if a.Paused(p) && !asksAlready && !slices.Contains(held, domain) {
			a.setHeldDomains(p, append(slices.Clone(held), domain))
		}
	}
}

// releaseHeld gives machines the VPN settings and the domains that nothing holds after a command.
func (a *applier) releaseHeld(c *raftlogv1.Command) {
	pauses := c.GetSteerRollout() != nil && c.GetSteerRollout().Paused != nil
	if !pauses && c.GetApplyObjects() == nil && c.GetDeleteObject() == nil {
		return
	}
	for vpn := range a.Vpns() {
		if vpn.GetHeld() != nil && a.PausedIn(vpn.GetMetadata().GetName()) == nil {
			vpn = state.ShallowCopy(vpn)
			vpn.Held = nil
			a.Put(vpn)
		}
	}
	if a.poolOf(func(p *provisionrv1.Pool) bool { return len(p.GetRollout().GetHeldDomains()) > 0 }) == "" {
		return
	}
	unused := a.unusedDomains()
	for p := range a.Pools() {
		held := p.GetRollout().GetHeldDomains()
		kept := slices.DeleteFunc(slices.Clone(held), func(domain string) bool { return !a.Paused(p) || !unused[domain] })
		if len(kept) < len(held) {
			a.setHeldDomains(p, kept)
		}
	}
}

// unusedDomains returns those of the zones without pools. To hold another would hide machines from each other.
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

// setHeldDomains skips a pool that is being deleted. The pool keeps its version, so that no conditional write fails for it.
func (a *applier) setHeldDomains(present *provisionrv1.Pool, domains []string) {
	if pool, err := a.editRollout(present.GetMetadata().GetName(), 0); err == nil {
		pool.Metadata, pool.Rollout.HeldDomains = present.GetMetadata(), domains
		a.Put(pool)
	}
}
