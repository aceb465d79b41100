package state

import (
	"cmp"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// LastRestore returns the record of the last time that the cluster's state was restored from a snapshot, or nil. A restored state may
// be out of date, so the record tracks its comparison with the real machines and instances.
func (s *Snapshot) LastRestore() *provisionrv1.LastRestore { return s.Cluster().GetLastRestore() }

// RestoreID identifies the latest restore. It is 0 if there has been none.
func (s *Snapshot) RestoreID() int64 { return s.LastRestore().GetId() }

// ListedSinceRestore reports whether a complete list of a provider's instances has been compared with the restored state.
func (s *Snapshot) ListedSinceRestore(provider string) bool {
	return slices.Contains(s.LastRestore().GetListed(), provider)
}

// Compared reports whether the servers know which configuration a machine has. After a restore they do not until its agent has connected.
func (s *Snapshot) Compared(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetComparison().GetRestore() == s.RestoreID()
}

// Ahead reports whether a machine has a configuration that the restored state lacks, and no operator has decided to overwrite it.
func (s *Snapshot) Ahead(m *provisionrv1.Machine) bool {
	c := m.GetStatus().GetComparison()
	return len(c.GetDiffers()) > 0 && !c.GetOverruled() && s.Compared(m)
}

// AheadWait tells a person why a machine that is [Snapshot.Ahead] is not up to date.
const AheadWait = "it keeps a configuration that the restored snapshot lacks; " +
	"repeat the changes that `provisionr status` lists, or run `provisionr cluster resume`"

// KeepsConfiguration reports whether a machine must not be sent a desired state, because the restored desired state could be older than
// the machine's configuration.
func (s *Snapshot) KeepsConfiguration(m *provisionrv1.Machine) bool {
	return !s.Compared(m) || s.Ahead(m)
}

// Unaccounted reports whether a cloud instance with this machine ID may have lost its record in a restore, for example because it was
// launched after the snapshot was taken. That is so if the state has no such machine, or has it as gone although nobody deleted it or
// declared it lost.
func (s *Snapshot) Unaccounted(id string) bool {
	// Nothing was lost if there has been no restore. A machine that bakes an image is accounted for by its bake's record.
	if s.RestoreID() == 0 || s.Bake(id) != nil {
		return false
	}
	status := s.Machine(id).GetStatus()
	if status == nil {
		return true
	}
	deletionIntended := status.GetLost() || status.GetDeletedBy() != provisionrv1.Permission_PERMISSION_UNSPECIFIED
	return status.GetPhase() == provisionrv1.Phase_PHASE_GONE && !deletionIntended
}

// UnknownInstance returns the entry of an instance that the restored state lacks, or nil.
func (s *Snapshot) UnknownInstance(id string) *provisionrv1.UnknownInstance {
	all := s.LastRestore().GetUnknown()
	if i, ok := slices.BinarySearchFunc(all, id, func(u *provisionrv1.UnknownInstance, id string) int { return cmp.Compare(u.GetId(), id) }); ok {
		return all[i]
	}
	return nil
}

// KeepsInstance reports whether an unaccounted instance must not be terminated, because no operator has deleted it yet.
func (s *Snapshot) KeepsInstance(id string) bool {
	return s.Unaccounted(id) && !s.UnknownInstance(id).GetDeleted()
}

// HasUnidentifiedInstance reports whether the agent of an unknown instance has yet to show which slot it runs as.
func (s *Snapshot) HasUnidentifiedInstance() bool { return s.UnknownInSlot("") }

// UnknownInSlot reports whether an unknown instance runs under a slot's name, so that a new machine would duplicate it.
func (s *Snapshot) UnknownInSlot(slot string) bool {
	return slices.ContainsFunc(s.LastRestore().GetUnknown(), func(u *provisionrv1.UnknownInstance) bool {
		return u.GetSlot() == slot && !u.GetDeleted()
	})
}

// usedByUnknownInstance reports whether an unknown instance has an address.
func (s *Snapshot) usedByUnknownInstance(address string) bool {
	return slices.ContainsFunc(s.LastRestore().GetUnknown(), func(u *provisionrv1.UnknownInstance) bool { return u.GetAddress() == address })
}
