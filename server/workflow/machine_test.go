package workflow

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestRetriesBackOff(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.fail("web-1 flaky")
		w.launch(onWeb(`steps: [{run: [flaky], retries: 3}]`))
		w.reaches(runstate.Failed, "exit 3")
		w.ran(slices.Repeat([]string{"web-1 flaky"}, 4)...)
		if gap := w.tasks[3].start.Sub(w.tasks[2].end); gap < 4*time.Second {
			t.Errorf("the third retry came after %s", gap)
		}
	})
}

func TestRefusedPollDoesNotRepeatACommand(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(onWeb(`steps: [{run: [sleep, 30s], retries: 1}]`))
		w.untilStarted("web-1 sleep 30s")
		w.locked(func() { w.askError = errs.New(errs.Conflict, "too many requests") })
		time.Sleep(10 * time.Second)
		w.locked(func() { w.askError = nil })
		w.reaches(runstate.Succeeded, "")
		w.ran("web-1 sleep 30s")
	})
}

func TestLostAnswersAreUnknownNotFailed(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.locked(func() { w.askError = errs.New(errs.Unavailable, "the forwarding member died") })
		w.launch(onWeb(`steps: [{run: [change], timeout: 5s, retries: 1}]`))
		w.reaches(runstate.Paused, "unknown")
		w.ran("web-1 change")
	})
}

func TestDeadlineSurvivesALeaderChange(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(onWeb(`steps: [{run: [sleep, 100s], timeout: 60s}]`))
		time.Sleep(50 * time.Second)
		w.failOver()
		w.reaches(runstate.Failed, "killed")
	})
}

func TestResultOutlivesAnOutage(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(onWeb(`steps: [{run: [change], timeout: 5s}]`))
		w.untilStarted("web-1 change")
		w.outage()
		time.Sleep(2 * resultGrace)
		w.Connect(w.id("web-1"), false)
		w.lead()
		w.reaches(runstate.Succeeded, "")
	})
}

func TestStepTimeoutNamesWhatIsHalfDone(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.launch(`{name: work, timeout: 10s, machines: {pool: web, waves: ["1"], steps: [{wait: {for: 1m}}, {run: [change]}]}}`)
		w.reaches(runstate.Failed, "timed out after 10s; 0 of 2 machines finished; left half done: web-1")
		w.ran()
	})
}

func TestSoakMayExceedTheDefaultTimeout(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		began := time.Now()
		w.launch(onWeb(`steps: [{wait: {ready: 6m}}]`))
		w.reaches(runstate.Succeeded, "")
		if took := time.Since(began); took < 6*time.Minute {
			t.Errorf("the soak took %s", took)
		}
	})
}

func TestWaitForACheck(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		// In this world the check named 1 passes once the pool has one file.
		w.launch(`{name: a, wait: {pool: web, check: {name: "1", command: [x]}}}`)
		time.Sleep(10 * time.Second)
		w.contains(state.CurrentStep(w.run()).GetReason(), "web-1")
		w.Pool("web", 1, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/new"}} })
		if reason := state.CurrentStep(w.reaches(runstate.Succeeded, "")).GetReason(); reason != "" {
			t.Errorf("the step kept the reason %q", reason)
		}
	})
}

func TestRebootIfNeededWaitsForFreshFacts(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.SetReboots(reconciletest.Reboots{Takes: 5 * time.Second, Required: func(slot string, boots int) string {
			// The agent reports the need only after the run has moved on from the upgrade.
			if machines := state.CurrentStep(w.run()).GetMachines(); slot == "web-1" && boots == 0 && len(machines) > 0 && machines[0].GetStep() > 0 {
				return "a new kernel"
			}
			return ""
		}})
		w.launch(onWeb(`waves: ["100%"], steps: [{run: [upgrade]}, {action: reboot-if-needed}, {run: [check]}]`))
		w.reaches(runstate.Succeeded, "")
		if first, second := w.Boots(w.id("web-1")), w.Boots(w.id("web-2")); first != 1 || second != 0 {
			t.Errorf("got %d and %d reboots, want 1 and 0", first, second)
		}
		w.heldBudget()
	})
}

func TestStepsContinueOnTheReplacement(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		old := w.id("web-1")
		w.launch(onWeb(`waves: ["100%"], steps: [{action: replace}, {run: [seed]}, {action: converge}]`))
		w.reaches(runstate.Succeeded, "")
		w.ran("web-1 seed", "web-2 seed")
		if w.tasks[0].machine == old {
			t.Error("the command ran on the old machine")
		}
		w.heldBudget()
	})
}

func TestRemoveShrinksThePool(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		kept := w.id("web-2")
		w.launch(`{name: a, machines: {names: [web-1], steps: [{action: remove}]}}`)
		w.reaches(runstate.Succeeded, "")
		w.Until("only web-2 is left", func(s *state.Snapshot) bool { return w.Ready("web", 1)(s) && w.id("web-2") == kept })
	})
}

func TestOutputsFeedLaterSteps(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(onWeb(`steps: [{run: [echo, "version = 7"]}]`),
			`{name: never, if: '{{ eq (output "work.version") "8" }}', tell: wrong}`,
			`{name: script, machines: {pool: web, steps: [{script: "got $OUTPUT_work"}]}}`,
			`{name: say, tell: '{{ output "work.version" }}, {{ output "script" }}'}`)
		w.reaches(runstate.Succeeded, "")
		if got := w.notified(); got != "7, -ec got version = 7" {
			t.Errorf("notified %q", got)
		}
	})
}

func TestSecretsAreRedacted(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.addSecret()
		w.launch(onWeb(`steps: [{run: [echo, $TOKEN], secrets: {TOKEN: token}}]`))
		if record := w.reaches(runstate.Succeeded, "").String() + w.kept[0]; strings.Contains(record, "hunter2") || !strings.Contains(record, "[secret token]") {
			t.Errorf("the run holds %s", record)
		}
	})
}

func TestCollectedFilesAreBounded(t *testing.T) {
	inWorld(t, 12, func(w *world) {
		w.launch(onWeb(`steps: [{run: [a], collect: [/a]}, {run: [b], collect: [/b]}, {run: [c], collect: [/c]}]`))
		files := map[string]int{}
		for _, m := range state.CurrentStep(w.reaches(runstate.Succeeded, "")).GetMachines() {
			for _, result := range m.GetResults() {
				files[result.GetFiles()[0].GetError()]++
			}
		}
		if files[""] != 31 || files["dropped: a run keeps at most 32 MiB"] != 5 {
			t.Errorf("files by error: %v", files)
		}
	})
}

func TestProtectedMachineIsNotDrainedForRemoval(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.Pool("web", 1, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Safety.Protect = true })
		w.launch(ask, onWeb(`steps: [{run: [drain]}, {action: remove}]`))
		w.contains(texts(w.gate("ask").GetPlan()), "provisionr unprotect web")
		w.must(w.approve("bob"))
		w.reaches(runstate.Failed, "safety.protect")
		w.ran()
	})
}
