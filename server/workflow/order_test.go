package workflow

import (
	"testing"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The step has no "last" of its own. The pool's rollout.last succeeds on web-1.
func TestStepFollowsTheOrderOfItsPool(t *testing.T) {
	for _, waves := range []string{`[]`, `["1"]`, `["100%"]`} {
		withWebPoolOfSize(t, 3, func(w *testEnv) {
			w.Lead(w.machineID("web-1"))
			w.Pool("web", 3, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Rollout = &provisionrv1.RolloutPolicy{Last: []string{"leads"}} })
			w.Until("the pool has the command", w.PoolReady("web", 3))
			w.startWorkflowWithSteps(stepOnWeb(`waves: ` + waves + `, steps: [{run: [restart]}]`))
			w.waitForRun(runstate.Succeeded, "")
			w.wantCommands("web-2 restart", "web-3 restart", "web-1 restart")
		})
	}
}

// The command succeeds on web-1, and web-2 does not answer it.
func TestMachineThatDoesNotAnswerMayBeTheLeader(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.locked(func() { w.ignoresLast = w.machineID("web-2") })
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["100%"], last: [leads], steps: [{run: [restart]}]`))
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-3 restart", "web-2 restart", "web-1 restart")
	})
}
