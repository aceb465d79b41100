package workflow

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

const waitForWeb = `{name: wait, wait: {ready: 0s, pool: web}}`

func TestScaleStepEndsWhenTheOldMachineIsGone(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.launch(`{name: shrink, scale: {pool: web, size: "1"}}`)
		w.reaches(runstate.Succeeded, "")
		if n := len(w.Instances()); n != 1 {
			t.Errorf("got %d instances, want 1", n)
		}
	})
}

func TestWaitStepFailsAfterAHalt(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.steerRollout(&raftlogv1.SteerRollout{Pool: "web", Halted: new("asked for by ann")})
		w.launch(waitForWeb)
		w.reaches(runstate.Failed, "is halted")
	})
}

func TestWaitStepFailsAtOnceIfADeletionIsRefused(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.steerRollout(&raftlogv1.SteerRollout{Pool: "web", Paused: new("until the pool is protected")})
		w.Pool("web", 1)
		w.Pool("web", 1, func(s *provisionrv1.PoolSpec) { s.Safety.Protect = true })
		w.steerRollout(&raftlogv1.SteerRollout{Pool: "web", Paused: new("")})
		began := time.Now()
		w.launch(waitForWeb)
		w.reaches(runstate.Failed, "provisionr unprotect web")
		if took := time.Since(began); took >= time.Minute {
			t.Errorf("the step failed after %s, want less than a minute", took)
		}
	})
}

func TestWaitStepDoesNotWaitForItsOwnTurn(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.launch(onWeb(`waves: ["1"], steps: [{run: [x]}, {wait: {ready: 0s, pool: web}}]`))
		w.reaches(runstate.Succeeded, "")
	})
}

func TestWaitStepDoesNotWaitForItsOwnDrain(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.triggered(`{event: MachineDraining, parameters: {x: MACHINE}}`, waitForWeb)
		w.Pool("web", 1, func(s *provisionrv1.PoolSpec) { s.Rollout = &provisionrv1.RolloutPolicy{MustDrain: true} })
		w.reaches(runstate.Succeeded, "")
	})
}
