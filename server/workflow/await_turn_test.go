package workflow

import (
	"testing"

	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/server/state"
)

// Only one machine at a time has a turn (the permission to interrupt its services). During web-1's turn, the run waits for the pool,
// and web-2 needs a restart that must wait for the next turn. The run must not wait for that restart, which would deadlock.
func TestWaitInATurnDoesNotWaitForLaterTurns(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [{wait: {for: 10s}}, {wait: {pool: web, ready: 0s}, timeout: 1m}]`))
		w.Until("web-1 has its turn", func(s *state.Snapshot) bool { return s.MachineNamed("web-1").GetStatus().GetTurn() != nil })
		w.NeedRestart(w.machineID("web-2"))
		w.waitForRun(runstate.Succeeded, "")
	})
}
