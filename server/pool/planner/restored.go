package planner

import (
	"cmp"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/restored"
)

// CompareListing returns what a provider's list, which began after the latest restore, adds to the state. It returns nil if that is nothing.
func CompareListing(s *state.Snapshot, provider string, l Listing) *raftlogv1.RecordListing {
	if !l.Known || s.LastRestore() == nil || !restored.CanList(s, provider) {
		return nil
	}
	c := &raftlogv1.RecordListing{Restore: s.RestoreID(), Provider: provider, Gone: goneSinceSnapshot(s, provider, l)}
	news := !s.ListedSinceRestore(provider) || len(c.Gone) > 0
	for id, instance := range l.Instances {
		known := s.UnknownInstance(id)
		if !s.Unaccounted(id) || known != nil && known.GetProvider() != provider {
			continue
		}
		u := &provisionrv1.UnknownInstance{Id: id, Address: known.GetAddress()}
		if instance.Address.IsValid() {
			u.Address = instance.Address.Unmap().String()
		}
		c.Unknown, news = append(c.Unknown, u), news || known == nil || known.GetAddress() != u.Address
	}
	for _, u := range s.LastRestore().GetUnknown() {
		_, listed := l.Instances[u.GetId()]
		news = news || u.GetProvider() == provider && !listed
	}
	if !news {
		return nil
	}
	slices.SortFunc(c.Unknown, func(a, b *provisionrv1.UnknownInstance) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return c
}

// goneSinceSnapshot returns the restored machines that a complete list lacks. Once the cluster has resumed, repairs deal with them.
func goneSinceSnapshot(s *state.Snapshot, provider string, l Listing) (ids []string) {
	if !s.Recovering() {
		return nil
	}
	for m := range s.Machines() {
		id, status, slot := m.GetMetadata().GetName(), m.GetStatus(), s.Slot(m.GetSpec().GetSlot())
		if _, listed := l.Instances[id]; listed || m.GetSpec().GetProvider() != provider || !LiveRecord(m) || s.Compared(m) {
			continue
		}
		settled := status.GetProviderId() != "" && !l.Started.Before(status.GetLaunchedAt().AsTime().Add(l.Capabilities.SettleWindow))
		// Its replacement would take over, and only that machine's receipt can show that it has all the data.
		hasReplacement := slot.GetHolder() == id && slot.GetHeir() != ""
		if settled && !hasReplacement {
			ids = append(ids, id)
		}
	}
	return ids
}

// planAhead keeps a machine in service whose agent has returned with a newer configuration than the restored state has, and reports
// whether it is one. Its proofs are about that configuration, so they cannot be judged by its pool's.
func (p *planner) planAhead(m *provisionrv1.Machine) bool {
	if !p.Snapshot.Ahead(m) || !p.Presence[m.GetMetadata().GetName()].Connected {
		return false
	}
	if phase := m.GetStatus().GetPhase(); state.Served(m) && (phase == unreachable || phase == converging) {
		p.move(m, ready, "the agent is back, with a newer configuration than the restored one", time.Time{})
	}
	return true
}
