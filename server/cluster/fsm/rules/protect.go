package rules

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// Shrink refuses a smaller size that safety.keepAtLeast or safety.protect forbids. present is the stored pool, or nil for a new pool.
// leaver is the number of a machine that must leave, or 0.
func Shrink(s *state.Snapshot, present, pool *provisionrv1.Pool, leaver uint32) *errs.Error {
	name, from, to := pool.GetMetadata().GetName(), present.GetSpec().GetSize(), pool.GetSpec().GetSize()
	if to >= from {
		return nil
	}
	// Check keepAtLeast before protect. Otherwise a user would be told to lift the protection, only to have the size refused anyway.
	if least := pool.GetSpec().GetSafety().GetKeepAtLeast(); to < least && !pool.GetFleet().GetExpired() {
		return errs.New(errs.Conflict, "cannot shrink pool %s to %d: its safety.keepAtLeast is %d", name, to, least).
			WithHint("%s", keepAtLeastHint(s))
	}
	if leaver == 0 && s.Cluster().GetRecovery().GetCompared() && keepsAllMachines(s, pool) {
		// The cluster was restored from a snapshot in which the pool was larger. The surplus machines are already gone, so nothing is lost.
		return nil
	}
	if state.Protected(pool) && !state.Protected(present) {
		return errs.New(errs.Conflict, "cannot shrink pool %s from %d to %d in the change that sets safety.protect", name, from, to).
			WithHint("shrink it first, for example with `provisionr scale %s %d --wait`, and protect it afterwards", name, to)
	}
	return state.RefuseIfProtected(present, fmt.Sprintf("shrink pool %s from %d to %d", name, from, to))
}

// keepsAllMachines reports whether every machine that exists has a slot in the pool.
func keepsAllMachines(s *state.Snapshot, pool *provisionrv1.Pool) bool {
	for m := range s.MachinesOf(pool.GetMetadata().GetName()) {
		if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE && !state.Stays(pool, m.GetSpec().GetIndex()) {
			return false
		}
	}
	// Machines that are newer than the snapshot exist too, even before they have been taken back.
	for _, u := range s.LastRestore().GetUnknown() {
		name, index := state.SplitSlot(u.GetSlot())
		if !u.GetDeleted() && name == pool.GetMetadata().GetName() && !state.Stays(pool, index) {
			return false
		}
	}
	return true
}

// keepAtLeastHint returns the hint for a size below safety.keepAtLeast.
func keepAtLeastHint(s *state.Snapshot) string {
	if s.Replays(replay.KeepAtLeastNamesNoQuorum) {
		return "fewer machines could not hold every copy of its data; lower the replication first, then safety.keepAtLeast"
	}
	return "fewer machines could not keep its quorum or every copy of its data; lower safety.keepAtLeast only if the service can do with fewer"
}

// DeleteMachine refuses a user's request to delete a machine of a protected pool. The machine may be nil.
func DeleteMachine(s *state.Snapshot, m *provisionrv1.Machine) *errs.Error {
	if m == nil || m.GetMetadata().GetDeleted() != nil {
		return nil
	}
	return state.RefuseIfProtected(s.Pool(m.GetSpec().GetPool()), "delete machine "+m.GetSpec().GetSlot())
}
