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
	"github.com/provisionr/provisionr/server/machine/agenttask"
	"github.com/provisionr/provisionr/server/state"
)

// The delays before the three retries are 1, 2 and 4 seconds.
func TestRetriesBackOff(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.failCommands("web-1 flaky")
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [flaky], retries: 3}]`))
		w.waitForRun(runstate.Failed, "exit 3")
		w.wantCommands(slices.Repeat([]string{"web-1 flaky"}, 4)...)
		if gap := w.tasks[3].start.Sub(w.tasks[2].end); gap < 4*time.Second {
			t.Errorf("the third retry came after %s, want at least 4s", gap)
		}
	})
}

// The agent refuses requests for the status of a running command. That is not a failure of the command, so it must not cause a retry.
func TestRefusedPollDoesNotRepeatACommand(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [sleep, 30s], retries: 1}]`))
		w.waitForCommand("web-1 sleep 30s")
		w.locked(func() { w.askError = errs.New(errs.Conflict, "too many requests") })
		time.Sleep(10 * time.Second)
		w.locked(func() { w.askError = nil })
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-1 sleep 30s")
	})
}

// The command reaches the agent, but every response is lost. It may have taken effect, so the run pauses instead of retrying.
func TestLostAnswersAreUnknownNotFailed(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.locked(func() { w.askError = errs.New(errs.Unavailable, "the forwarding member died") })
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [change], timeout: 5s, retries: 1}]`))
		w.waitForRun(runstate.Paused, "unknown")
		w.wantCommands("web-1 change")
	})
}

// If the new leader restarted the 60 s timeout at 50 s, the 100 s command would finish instead of being killed.
func TestDeadlineSurvivesALeaderChange(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [sleep, 100s], timeout: 60s}]`))
		time.Sleep(50 * time.Second)
		w.restartLeader()
		w.waitForRun(runstate.Failed, "killed")
	})
}

// The command finishes while there is no leader. Long after its deadline, a new leader still waits for the agent to reconnect and
// accepts the result.
func TestResultOutlivesAnOutage(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [change], timeout: 5s}]`))
		w.waitForCommand("web-1 change")
		w.stopLeader()
		time.Sleep(2 * agenttask.ResultGrace)
		w.Connect(w.machineID("web-1"), false)
		w.startLeader()
		w.waitForRun(runstate.Succeeded, "")
	})
}

func TestStepTimeoutNamesWhatIsHalfDone(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.startWorkflowWithSteps(`{name: work, timeout: 10s, machines: {pool: web, waves: ["1"], steps: [{wait: {for: 1m}}, {run: [change]}]}}`)
		w.waitForRun(runstate.Failed, "timed out after 10s; 0 of 2 machines finished; left half done: web-1")
		w.wantCommands() // No command has run.
	})
}

// A soak requires a machine to stay ready for some time. Six minutes must work although the default timeout is five.
func TestSoakMayExceedTheDefaultTimeout(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		began := time.Now()
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{wait: {ready: 6m}}]`))
		w.waitForRun(runstate.Succeeded, "")
		if took := time.Since(began); took < 6*time.Minute {
			t.Errorf("the soak took %s, want at least 6m", took)
		}
	})
}

func TestWaitForACheck(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		// The fake agents pass the check named "1" once the pool has one file.
		w.startWorkflowWithSteps(`{name: a, wait: {pool: web, check: {name: "1", command: [x]}}}`)
		time.Sleep(10 * time.Second)
		w.wantContains(state.CurrentStep(w.run()).GetReason(), "web-1")
		w.Pool("web", 1, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/new"}} })
		if reason := state.CurrentStep(w.waitForRun(runstate.Succeeded, "")).GetReason(); reason != "" {
			t.Errorf("the step kept the reason %q, want none", reason)
		}
	})
}

func TestRebootIfNeededWaitsForFreshFacts(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.SetReboots(reconciletest.Reboots{Takes: 5 * time.Second, Required: func(slot string, boots int) string {
			// The agent reports the need only after the run has moved on from the upgrade.
			if machines := state.CurrentStep(w.run()).GetMachines(); slot == "web-1" && boots == 0 && len(machines) > 0 && machines[0].GetStep() > 0 {
				return "a new kernel"
			}
			return ""
		}})
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["100%"], steps: [{run: [upgrade]}, {action: reboot-if-needed}, {run: [check]}]`))
		w.waitForRun(runstate.Succeeded, "")
		if first, second := w.Boots(w.machineID("web-1")), w.Boots(w.machineID("web-2")); first != 1 || second != 0 {
			t.Errorf("got %d and %d reboots, want 1 and 0", first, second)
		}
		w.wantOneAtATime()
	})
}

func TestStepsContinueOnTheReplacement(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		old := w.machineID("web-1")
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["100%"], steps: [{action: replace}, {run: [seed]}, {action: converge}]`))
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-1 seed", "web-2 seed")
		if w.tasks[0].machine == old {
			t.Error("the command ran on the old machine")
		}
		w.wantOneAtATime()
	})
}

func TestRemoveShrinksThePool(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		kept := w.machineID("web-2")
		w.startWorkflowWithSteps(`{name: a, machines: {names: [web-1], steps: [{action: remove}]}}`)
		w.waitForRun(runstate.Succeeded, "")
		w.Until("only web-2 is left", func(s *state.Snapshot) bool { return w.Ready("web", 1)(s) && w.machineID("web-2") == kept })
	})
}

func TestOutputsFeedLaterSteps(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [echo, "version = 7"]}]`),
			`{name: never, if: '{{ eq (output "work.version") "8" }}', tell: wrong}`,
			`{name: script, machines: {pool: web, steps: [{script: "got $OUTPUT_work"}]}}`,
			`{name: say, tell: '{{ output "work.version" }}, {{ output "script" }}'}`)
		w.waitForRun(runstate.Succeeded, "")
		// The fake agent prints a command's arguments, which for a script include the shell's option -ec.
		if got, want := w.notifications(), "7, -ec got version = 7"; got != want {
			t.Errorf("notified %q, want %q", got, want)
		}
	})
}

// The secret "token" has the value hunter2, which must appear in neither the run nor its log.
func TestSecretsAreRedacted(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.addSecret()
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [echo, $TOKEN], secrets: {TOKEN: token}}]`))
		record := w.waitForRun(runstate.Succeeded, "").String() + w.savedLogs[0]
		if strings.Contains(record, "hunter2") || !strings.Contains(record, "[secret token]") {
			t.Errorf("run and log = %s, want the secret masked", record)
		}
	})
}

// Twelve machines return three files of 1 MiB each. With the overhead of each result, 31 of the 36 fit into a run's 32 MiB.
func TestCollectedFilesAreBounded(t *testing.T) {
	withWebPoolOfSize(t, 12, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`nonDisruptive: true,
			steps: [{run: [a], collect: [/a]}, {run: [b], collect: [/b]}, {run: [c], collect: [/c]}]`))
		files := map[string]int{}
		for _, m := range state.CurrentStep(w.waitForRun(runstate.Succeeded, "")).GetMachines() {
			for _, result := range m.GetResults() {
				files[result.GetFiles()[0].GetError()]++
			}
		}
		if files[""] != 31 || files["dropped: a run keeps at most 32 MiB"] != 5 {
			t.Errorf("files by error = %v, want 31 stored and 5 dropped", files)
		}
	})
}

func TestProtectedMachineIsNotDrainedForRemoval(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.Pool("web", 1, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Safety.Protect = true })
		w.startWorkflowWithSteps(approvalStep, stepOnWeb(`steps: [{run: [drain]}, {action: remove}]`))
		w.wantContains(planText(w.waitForApprovalRequest("ask").GetPlan()), "provisionr unprotect web")
		w.must(w.approve("bob"))
		w.waitForRun(runstate.Failed, "safety.protect")
		w.wantCommands() // No command has run.
	})
}
