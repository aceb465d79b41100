package rollout

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// HaltKeeps reports whether a halt keeps a run's steps off a machine. It does so only where they would spread the halted change: an agent
// uses any turn for the restarts that it has put off, and a replacement starts with the change. The machine that halted the rollout has
// the change already, and the run may be what mends it.
func HaltKeeps(s *state.Snapshot, m *provisionrv1.Machine, steps []*provisionrv1.MachineStep) bool {
	pool, status := s.Pool(m.GetSpec().GetPool()), m.GetStatus()
	r, wanted := pool.GetRollout(), state.Wanted(pool, m)
	if r.GetHalted() == "" || r.GetFailed() == m.GetSpec().GetSlot() || status.GetTurn() != nil || status.GetProvenGeneration() == wanted {
		return false
	}
	putOff := len(status.GetAgent().GetInterrupts()) > 0
	replaces := slices.ContainsFunc(steps, func(step *provisionrv1.MachineStep) bool { return step.GetAction() == "replace" })
	return (putOff || replaces) && s.Unproven(m.GetSpec().GetPool())[wanted]
}
