package workflow

import (
	"testing"

	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/server/state"
)

func TestWaitInATurnDoesNotWaitForLaterTurns(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.launch(onWeb(`waves: ["1"], steps: [{wait: {for: 10s}}, {wait: {pool: web, ready: 0s}, timeout: 1m}]`))
		w.Until("web-1 has its turn", func(s *state.Snapshot) bool { return s.MachineNamed("web-1").GetStatus().GetTurn() != nil })
		w.NeedRestart(w.id("web-2"))
		w.reaches(runstate.Succeeded, "")
	})
}
