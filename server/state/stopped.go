package state

import (
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// StartsStopped reports whether a pool's stopped machines are started again, rather than replaced. They are by default, except under
// [replay.OldPoolsReplaceStopped].
func StartsStopped(pool *provisionrv1.Pool) bool {
	if setting := pool.GetSpec().GetSafety().GetWhenStopped(); setting != "" {
		return setting == "start"
	}
	return pool.GetStartsByDefault()
}

// RunWorkingOn returns the name of a workflow run whose current step takes turns and has started but not finished on a machine,
// or "". That includes a run that is paused because the result on the machine is unknown.
func (s *Snapshot) RunWorkingOn(m *provisionrv1.Machine) string {
	for r := range s.ActiveRuns() {
		step := CurrentStep(r)
		for _, part := range step.GetMachines() {
			if part.GetId() != m.GetMetadata().GetName() || !InTurns(r, step) {
				continue
			}
			switch part.GetState() {
			case runstate.Running, runstate.Settling, runstate.Unknown:
				return r.GetMetadata().GetName()
			}
		}
	}
	return ""
}
