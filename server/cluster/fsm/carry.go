package fsm

import (
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// carryProofs records that a pool's new generation, which differs only in size, is verified ("proven") on all machines that it does not
// affect. For example, if generation 8 grows a pool from 1,000 to 1,001 machines, the ready machines that had proven generation 7 count
// as having proven 8, without being checked again.
//
// To avoid rewriting every machine's record, it stores one [state.Carry] that they share. If the pool or a machine has changed since
// the leader sent the command, it is skipped, and the leader later records those machines individually.
func (a *applier) carryProofs(c *raftlogv1.RecordProven) *errs.Error {
	if len(c.GetMachines()) > 0 || len(c.GetExcept()) > state.MaxProvenTogether {
		return errs.New(errs.Invalid, "a record of proofs for a resize names only the machines that it skips, at most %d", state.MaxProvenTogether)
	}
	pool, generation := a.Pool(c.GetPool()), c.GetGeneration()
	// Skip a generation that is outdated, is not yet released to the whole pool, or was forced onto all machines at once.
	if pool.GetMetadata().GetGeneration() != generation || state.Wanted(pool, nil) != generation || pool.GetRollout().GetAtOnce() == generation {
		return nil
	}
	current, sameConfiguration := a.CurrentRevision(pool), map[uint64]bool{}
	for r := range a.Revisions(c.GetPool()) {
		if earlier := r.GetGeneration(); earlier >= c.GetResizedFrom() && earlier < generation {
			sameConfiguration[earlier] = state.SameButForSize(r, current)
		}
	}
	skipped := map[string]bool{}
	for _, id := range c.GetExcept() {
		skipped[id] = true
	}
	carry := &state.Carry{Generation: generation, At: a.now, Version: a.version, Reason: clip(c.GetReason(), maxMessage)}
	a.CarryProofs(c.GetPool(), carry, func(m *provisionrv1.Machine) bool {
		s := m.GetStatus()
		isReady := s.GetPhase() == provisionrv1.Phase_PHASE_READY
		// A turn is a machine's permission to interrupt its services, and a hold is an operator's request to leave the machine alone.
		undisturbed := s.GetTurn() == nil && s.GetReboot() == nil && s.GetHold() == nil
		unaffected := sameConfiguration[s.GetProvenGeneration()] && !skipped[m.GetMetadata().GetName()]
		return isReady && undisturbed && unaffected
	})
	return nil
}
