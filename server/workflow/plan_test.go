package workflow

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/server/state"
)

func TestUnknownResultPausesTheRun(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(onWeb(`steps: [{run: [first]}, {run: [second], retries: 5}]`))
		w.untilStarted("web-1 second")
		w.killAgent("web-1")
		w.reaches(runstate.Paused, "the result of step work is unknown")
		w.contains(w.notified(), "provisionr workflow retry flow-1")
		w.refused(w.steer("resume"), "cannot resume")
		w.must(w.steer("retry"))
		w.reaches(runstate.Succeeded, "")
		w.ran("web-1 first", "web-1 second", "web-1 second")
	})
}

func TestPauseLetsAMachineFinish(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.launch(onWeb(`waves: ["100%"], steps: [{run: [stop]}, {run: [start]}]`))
		w.untilStarted("web-1 stop")
		w.must(w.steer("pause"))
		w.refused(w.steer("retry"), "nothing to retry") // It would start the running command again.
		time.Sleep(time.Minute)
		w.ran("web-1 stop", "web-1 start")
		w.must(w.steer("resume"))
		w.reaches(runstate.Succeeded, "")
	})
}

func TestPauseHoldsBackTheUndo(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.fail("web-1 change", "web-1 undo")
		w.launch(onWeb(`steps: [{run: [change]}], undo: [{run: [undo]}]`))
		w.untilStarted("web-1 change")
		w.must(w.steer("pause"))
		time.Sleep(time.Minute)
		w.ran("web-1 change")
		w.must(w.steer("resume"))
		w.reaches(runstate.Failed, "step work failed: web-1: exit 3; the undo of step work failed")
	})
}

func TestPauseResumeAndCancelInEveryState(t *testing.T) {
	for name, step := range map[string]string{
		"command":  onWeb(`steps: [{run: [sleep, 2h], timeout: 3h}]`),
		"back-off": onWeb(`steps: [{run: [flaky], retries: 100}]`),
		"turn":     onWeb(`waves: ["100%"], steps: [{wait: {for: 2h}}]`),
		"approval": `{name: a, approve: {}}`,
		"canary":   canary,
		"wait":     `{name: a, wait: {for: 48h}}`,
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 2, func(w *world) {
				w.fail("web-1 flaky")
				w.launch(step)
				for _, action := range []string{"pause", "pause", "resume", "resume", "pause", "cancel"} {
					time.Sleep(10 * time.Second)
					w.must(w.steer(action))
				}
				w.reaches(runstate.Cancelled, "by ann")
			})
		})
	}
}

func TestRetryEvaluatesAFailedSelectionAgain(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(`{name: pick, tell: web-2}`, `{name: a, onFailure: pause, machines: {names: ['{{ output "pick" }}'], steps: [{run: [x]}]}}`)
		w.reaches(runstate.Paused, `cannot find machine "web-2"`)
		w.Pool("web", 2)
		w.Until("web-2 is ready", w.Ready("web", 2))
		w.must(w.steer("retry"))
		w.reaches(runstate.Succeeded, "")
		w.ran("web-2 x")
	})
}

func TestOnFailureContinue(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.launch(`{name: a, onFailure: continue, workflow: {name: missing}}`, `{name: b, tell: reached}`)
		w.reaches(runstate.Succeeded, "")
		w.contains(w.notified(), "reached")
	})
}

func TestChildIsStartedOnceAndUndoneFirst(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.install("child", "steps: ["+onWeb(`steps: [{run: [sleep, 1m]}], undo: [{run: [undo-child]}]`)+"]")
		w.launch(onWeb(`steps: [{run: [change]}], undo: [{run: [undo-parent]}]`), `{name: b, workflow: {name: child}}`)
		w.untilStarted("web-1 sleep 1m")
		w.failOver()
		time.Sleep(5 * time.Second)
		w.must(w.steer("cancel"))
		w.reaches(runstate.Cancelled, "")
		w.ran("web-1 change", "web-1 sleep 1m", "web-1 undo-child", "web-1 undo-parent")
	})
}

func TestChildStartsAtTheLimitOfActiveRuns(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.install("child", `steps: [{name: a, tell: hello}]`)
		w.launch(`{name: a, wait: {for: 1s}}`, `{name: b, workflow: {name: child}}`)
		w.fillRuns()
		w.contains(state.CurrentStep(w.reaches(runstate.Succeeded, "")).GetOutput(), "hello")
	})
}

// fillRuns starts runs of half a minute until no more may start.
func (w *world) fillRuns() {
	w.install("filler", `steps: [{name: a, wait: {for: 30s}}]`)
	for !w.Read().RunLimitReached() {
		w.must(w.start("filler", nil))
	}
	w.refused(w.start("filler", nil), "200 are active")
}

func TestRecursionIsBounded(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.launch(`{name: a, workflow: {name: flow}}`)
		w.reaches(runstate.Failed, "nest at most 5 deep")
	})
}

// Safeguard: An operator's workflow gains no rights from an admin who starts it.
func TestOperatorWorkflowGainsNothingFromAnAdminStarter(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.install("guarded", `role: admin, steps: [{name: a, approve: {}}]`)
		w.launch(fmt.Sprintf(`{name: a, apply: %q}`, manifest("guarded", `steps: [{name: a, tell: open}]`)))
		w.reaches(runstate.Failed, "cannot change workflow guarded: it requires the role admin")
	})
}

func TestApplyFailsWhenItIsRolledBack(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		const crashing = "kind: Pool\nmetadata: {name: web}\nspec: {size: 2, provider: sim, rollout: {onFailure: undo}, " +
			`os: {distribution: debian, release: "12"}, files: [{path: /etc/x, content: x}, {path: /etc/z, content: z}]}`
		w.launch(fmt.Sprintf(`{name: a, apply: %q}`, crashing))
		w.reaches(runstate.Failed, "generation 2 of pool web was rolled back to generation 1")
	})
}

func TestHistoryDropsTheRunThatEndedFirst(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.launch(`{name: a, wait: {for: 1m}}`)
		time.Sleep(time.Second)
		w.Edit(func(s *state.Store) { fillHistory(t, s, state.MaxEndedRuns, 1) })
		w.reaches(runstate.Succeeded, "")
		w.must(w.start("flow", nil))
		time.Sleep(2 * time.Minute)
		if n := len(slices.Collect(w.Read().Runs())); n != state.MaxEndedRuns || w.run() == nil {
			t.Errorf("%d runs are kept; flow-1 is %v", n, w.run())
		}
	})
}
