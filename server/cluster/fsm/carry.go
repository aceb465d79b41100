package fsm

import (
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// carryProofs marks a generation that has only resized a pool as proven on all machines that it does not affect. It uses an overlay
// ([state.Carry]) instead of writing each machine's row. It skips the pool or any machine that has changed since the leader sent the
// command; the leader later records those machines individually.
func (a *applier) carryProofs(c *raftlogv1.RecordProven) *errs.Error {
	if len(c.GetMachines()) > 0 || len(c.GetExcept()) > state.MaxProvenTogether {
		return errs.New(errs.Invalid, "a record of proofs for a resize names only the machines that it skips, at most %d", state.MaxProvenTogether)
	}
	pool, generation := a.Pool(c.GetPool()), c.GetGeneration()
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
		undisturbed := s.GetTurn() == nil && s.GetReboot() == nil && s.GetHold() == nil
		unaffected := sameConfiguration[s.GetProvenGeneration()] && !skipped[m.GetMetadata().GetName()]
		return isReady && undisturbed && unaffected
	})
	return nil
}
