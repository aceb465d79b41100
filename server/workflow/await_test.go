package workflow

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// waitForWeb is a workflow step that waits until the pool web is ready and has finished its changes.
const waitForWeb = `{name: wait, wait: {ready: 0s, pool: web}}`

func TestScaleStepEndsWhenTheOldMachineIsGone(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.startWorkflowWithSteps(`{name: shrink, scale: {pool: web, size: "1"}}`)
		w.waitForRun(runstate.Succeeded, "")
		if n := len(w.Instances()); n != 1 {
			t.Errorf("got %d instances, want 1", n)
		}
	})
}

// A halted rollout does not continue by itself, so the wait gives up.
func TestWaitStepFailsAfterAHalt(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.steerRollout(&raftlogv1.SteerRollout{Pool: "web", Halted: new("asked for by ann")})
		w.startWorkflowWithSteps(waitForWeb)
		w.waitForRun(runstate.Failed, "is halted")
	})
}

func TestWaitOnAMachineFailsIfTheAwaitedPoolIsHalted(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.Pool("db", 1)
		w.steerRollout(&raftlogv1.SteerRollout{Pool: "db", Halted: new("asked for by ann")})
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{wait: {ready: 0s, pool: db}}]`))
		w.waitForRun(runstate.Failed, "is halted")
	})
}

func TestWaitStepFailsAtOnceIfADeletionIsRefused(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		// Shrink the pool while it is paused, and protect it before resuming, so that the pending deletion is refused.
		w.steerRollout(&raftlogv1.SteerRollout{Pool: "web", Paused: new("until the pool is protected")})
		w.Pool("web", 1)
		w.Pool("web", 1, func(s *provisionrv1.PoolSpec) { s.Safety.Protect = true })
		w.steerRollout(&raftlogv1.SteerRollout{Pool: "web", Paused: new("")})
		began := time.Now()
		w.startWorkflowWithSteps(waitForWeb)
		w.waitForRun(runstate.Failed, "provisionr unprotect web")
		if took := time.Since(began); took >= time.Minute {
			t.Errorf("the step failed after %s, want less than a minute", took)
		}
	})
}

// A pool cannot settle while the run is interrupting one of its machines. A wait for that pool within the step must not deadlock.
func TestWaitStepDoesNotWaitForItsOwnTurn(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [{run: [x]}, {wait: {ready: 0s, pool: web}}]`))
		w.waitForRun(runstate.Succeeded, "")
	})
}

// The draining machine is deleted only after the run ends. The run's wait for the pool must not deadlock.
func TestWaitStepDoesNotWaitForItsOwnDrain(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.installWithTriggers(`{event: MachineDraining, parameters: {x: MACHINE}}`, waitForWeb)
		w.Pool("web", 1, func(s *provisionrv1.PoolSpec) { s.Rollout = &provisionrv1.RolloutPolicy{MustDrain: new(true)} })
		w.waitForRun(runstate.Succeeded, "")
	})
}
