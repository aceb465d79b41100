package planner

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// duplicated reports whether a machine has several instances, at least one of them live.
func (p *planner) duplicated(m *provisionrv1.Machine) bool {
	return len(p.Listings[m.GetSpec().GetProvider()].Duplicates[m.GetMetadata().GetName()]) > 0
}

// prune plans to delete all but one live instance of a machine. It keeps the recorded one, or else the one with the lowest id.
func (p *planner) prune(m *provisionrv1.Machine) {
	id := m.GetMetadata().GetName()
	listing := p.Listings[m.GetSpec().GetProvider()]
	if !listing.Started.After(p.memoryOf(id).Pruned) {
		return
	}
	keep := listing.Duplicates[id][0]
	if recorded := m.GetStatus().GetProviderId(); slices.Contains(listing.Duplicates[id], recorded) {
		keep = recorded
	}
	p.add(Action{Op: Prune, Machine: id, Provider: m.GetSpec().GetProvider(), ProviderID: keep})
}

// identify plans to update a machine's record if pruning left a different instance than the recorded one, or it has a new public address.
func (p *planner) identify(m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	listing := p.Listings[m.GetSpec().GetProvider()]
	instance, listed := listing.Instances[id]
	readdressed := instance.Public.Is4() && instance.Public.String() != status.GetPublicAddress() && p.Snapshot.FeatureLevel() >= state.LevelPaths
	fresh := listing.Known && listing.Started.After(p.memoryOf(id).Pruned)
	found := listed && startingOrRunning(instance) && instance.ProviderID != ""
	differs := instance.ProviderID != status.GetProviderId() || readdressed
	if !fresh || !found || !differs {
		return
	}
	set := keepPhase(m)
	set.ProviderId = instance.ProviderID
	if readdressed {
		set.PublicAddress = instance.Public.String()
	}
	if !p.Snapshot.Network(m.GetSpec().GetNetwork()).GetSpec().GetManaged() && instance.Address.IsValid() {
		set.Address, set.Address6 = instance.Address.Unmap().String(), Address6(instance)
	}
	p.add(Action{Op: Identify, Machine: id, ProviderID: instance.ProviderID, Phase: set})
}

// Address6 returns an instance's additional IPv6 address, or "".
func Address6(i provider.Instance) string {
	if !i.Address6.IsValid() {
		return ""
	}
	return i.Address6.String()
}
