package fsm

import (
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// carryProofs records a resize as proven on the machines that it does not affect, without writing their rows. It skips whatever has
// changed since the leader decided, and the leader then records those machines one by one.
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
		atRest := s.GetPhase() == provisionrv1.Phase_PHASE_READY && s.GetTurn() == nil && s.GetReboot() == nil && s.GetHold() == nil
		return atRest && sameConfiguration[s.GetProvenGeneration()] && !skipped[m.GetMetadata().GetName()]
	})
	return nil
}
