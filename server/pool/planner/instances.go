package planner

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// duplicated reports whether the provider lists several instances for one machine record, at least one of which is starting or running.
// This can happen when a launch call is retried.
func (p *planner) duplicated(m *provisionrv1.Machine) bool {
	return len(p.Listings[m.GetSpec().GetProvider()].Duplicates[m.GetMetadata().GetName()]) > 0
}

// prune plans to delete the duplicate instances of a machine. It keeps the instance whose ID is in the machine's record, or else the
// live instance with the lowest ID. After a deletion, it waits for a newer list of instances before it plans another.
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

// identify plans to copy the instance's ID and addresses from the provider's list into the machine's record. This is needed if the
// instance that survived prune is not the recorded instance, or if its public address has changed.
func (p *planner) identify(m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	listing := p.Listings[m.GetSpec().GetProvider()]
	instance, listed := listing.Instances[id]
	readdressed := instance.Public.Is4() && instance.Public.String() != status.GetPublicAddress()
	fresh := listing.Complete && listing.Started.After(p.memoryOf(id).Pruned)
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
	// In an unmanaged network the provider assigns the addresses, so copy those too.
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
