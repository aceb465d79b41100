package rollout

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// HaltKeeps reports whether a halted rollout blocks a workflow's steps on machine m. It does so only if the steps would spread the
// halted change: an agent that may interrupt its services also performs its postponed restarts, and a replacement starts with the
// change. The machine that halted the rollout is not blocked, because it already has the change and the workflow may fix it.
func HaltKeeps(s *state.Snapshot, m *provisionrv1.Machine, steps []*provisionrv1.MachineStep) bool {
	pool, status := s.Pool(m.GetSpec().GetPool()), m.GetStatus()
	r, wanted := pool.GetRollout(), state.Wanted(pool, m)
	if r.GetHalted() == "" || r.GetFailed() == m.GetSpec().GetSlot() || status.GetTurn() != nil || status.GetProvenGeneration() == wanted {
		return false
	}
	hasPostponedRestarts := len(status.GetAgent().GetInterrupts()) > 0
	replaces := slices.ContainsFunc(steps, func(step *provisionrv1.MachineStep) bool { return step.GetAction() == "replace" })
	return (hasPostponedRestarts || replaces) && s.Unproven(m.GetSpec().GetPool())[wanted]
}
