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
	if !listing.Started.After(p.recall(id).Pruned) {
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
	if !listing.Known || !listed || !live(instance) || instance.ProviderID == "" || instance.ProviderID == status.GetProviderId() && !readdressed {
		return
	}
	if !listing.Started.After(p.recall(id).Pruned) {
		return
	}
	set := stay(m)
	set.ProviderId = instance.ProviderID
	if readdressed {
		set.PublicAddress = instance.Public.String()
	}
	if !p.Snapshot.Network(m.GetSpec().GetNetwork()).GetSpec().GetManaged() && instance.Address.IsValid() {
		set.Address, set.Address6 = instance.Address.Unmap().String(), Address6(instance)
	}
	p.add(Action{Op: Identify, Machine: id, ProviderID: instance.ProviderID, Phase: set})
}

// refused reports whether the provider refused the current launch attempt and there is no sign of an instance. A refusal alone is not
// proof: it may answer the retry of a call that succeeded.
func (p *planner) refused(m *provisionrv1.Machine) bool {
	attempt := p.recall(m.GetMetadata().GetName()).Refused
	return attempt != 0 && attempt == m.GetStatus().GetAttempt() && !HasContacted(m) && !p.Listings[m.GetSpec().GetProvider()].running(m.GetMetadata().GetName())
}

// HasContacted reports whether a machine has contacted a server during its current launch attempt.
func HasContacted(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetBootStage() != "" || m.GetStatus().GetKeyFingerprint() != ""
}

// Address6 returns an instance's additional IPv6 address, or "".
func Address6(i provider.Instance) string {
	if !i.Address6.IsValid() {
		return ""
	}
	return i.Address6.String()
}
