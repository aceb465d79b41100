package workflow

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func (w *testEnv) setUser(name, fields string) {
	w.t.Helper()
	w.must(w.apply(nil, "kind: User\nmetadata: {name: "+name+"}\nspec: {"+fields+"}"))
}

func (w *testEnv) deleteUser(name string) {
	w.t.Helper()
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_DeleteObject{DeleteObject: &raftlogv1.DeleteObject{Kind: "users", Name: name}}}))
}

// takeOver makes bob take over the run with an action such as "resume". A run acts with the rights of its starter, who is ann in these
// tests. If she loses those rights, the run pauses until another user takes it over.
func (w *testEnv) takeOver(action string) {
	w.t.Helper()
	steer := &raftlogv1.SteerRun{Run: "flow-1", Action: action, TakeOver: true}
	w.must(w.DoAs(admin("bob"), &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRun{SteerRun: steer}}))
}

// Safeguard: A run does nothing more once its starter has lost the right to it.
func TestRunStopsWithItsStartersRight(t *testing.T) {
	for name, revoke := range map[string]func(*testEnv){
		"deleted":  func(w *testEnv) { w.deleteUser("ann") },
		"disabled": func(w *testEnv) { w.setUser("ann", "role: admin, disabled: true") },
		"demoted":  func(w *testEnv) { w.setUser("ann", "role: viewer") },
		// A new user with the same name does not inherit the run.
		"created again": func(w *testEnv) {
			w.stopLeader()
			w.deleteUser("ann")
			w.setUser("ann", "role: admin")
			w.startLeader()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWebPoolOfSize(t, 1, func(w *testEnv) {
				w.startWorkflowWithSteps(`{name: rest, wait: {for: 5s}}`, stepOnWeb("steps: [{run: [change]}]"))
				time.Sleep(time.Second)
				revoke(w)
				time.Sleep(10 * time.Second)
				w.waitForRun(runstate.Paused, "ann has lost the right")
				w.wantContains(w.notifications(), "provisionr workflow resume flow-1")
				w.wantCommands() // No command has run.
				w.takeOver("resume")
				w.waitForRun(runstate.Succeeded, "")
				w.wantCommands("web-1 change")
			})
		})
	}
}

func TestPausedRunAnnouncesThatItsStarterHasLostTheRight(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.startWorkflowWithSteps(`{name: rest, wait: {for: 1m}}`)
		w.must(w.controlRun("pause"))
		w.deleteUser("ann")
		w.wantContains(w.notifications(), "ann has lost the right")
		w.takeOver("resume")
		w.waitForRun(runstate.Succeeded, "")
	})
}

func TestDeletingStarterKillsCommandAndAwaitsTakeOver(t *testing.T) {
	for action, want := range map[string]struct{ state, command string }{
		"cancel": {runstate.Cancelled, "web-1 undo"},
		"retry":  {runstate.Succeeded, "web-1 sleep 20s"},
	} {
		t.Run(action, func(t *testing.T) {
			withWebPoolOfSize(t, 1, func(w *testEnv) {
				w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [{run: [sleep, 20s], retries: 2}], undo: [{run: [undo]}]`))
				w.waitForCommand("web-1 sleep 20s")
				w.deleteUser("ann")
				time.Sleep(10 * time.Second)
				w.wantCommands("web-1 sleep 20s")
				w.locked(func() { w.wantContains(w.tasks[0].result.GetError(), "killed") })
				w.wantContains(w.run().GetSteps()[0].GetReason(), "left half done: web-1")
				if hold := w.Read().RunHold(w.Read().MachineNamed("web-1")); hold != nil {
					t.Errorf("hold = %v, want none so that the agent can restart services", hold)
				}
				w.takeOver(action)
				w.waitForRun(want.state, "")
				w.wantCommands("web-1 sleep 20s", want.command)
			})
		})
	}
}

// The command fails, and ann is deleted during the first undo command. After the takeover, that interrupted command is repeated.
func TestUndoOfDeletedStarterContinuesAfterTakeOver(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.failCommands("web-1 change")
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [change]}], undo: [{run: [sleep, 9s]}, {run: [undo]}]`))
		w.waitForCommand("web-1 sleep 9s")
		w.deleteUser("ann")
		time.Sleep(15 * time.Second)
		w.wantCommands("web-1 change", "web-1 sleep 9s")
		w.takeOver("resume")
		w.waitForRun(runstate.Failed, "exit 3")
		w.wantCommands("web-1 change", "web-1 sleep 9s", "web-1 sleep 9s", "web-1 undo")
	})
}

func TestChildRunIsTakenOverWithItsParent(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.installWorkflow("inner", `steps: [{name: rest, wait: {for: 5s}}, `+stepOnWeb("steps: [{run: [change]}]")+"]")
		w.startWorkflowWithSteps(`{name: a, workflow: {name: inner}}`)
		time.Sleep(time.Second)
		w.deleteUser("ann")
		time.Sleep(10 * time.Second)
		w.wantCommands() // No command has run.
		w.takeOver("resume")
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-1 change")
	})
}

func TestDeletedApproverDoesNotCountTowardsQuorum(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.startWorkflowWithSteps(`{name: ask, approve: {minimum: 2}}`)
		w.waitForRun(runstate.Waiting, "")
		w.must(w.approve("bob"))
		w.deleteUser("bob")
		w.must(w.approve("eve"))
		time.Sleep(5 * time.Second)
		w.waitForRun(runstate.Waiting, "")
		w.must(w.approve("ann"))
		w.waitForRun(runstate.Succeeded, "")
	})
}

// Safeguard: If an approver loses the right to approve, the steps that have not begun need a new approval.
func TestLeaversApprovalIsAskedForAgain(t *testing.T) {
	for name, step := range map[string]string{"machines": stepOnWeb("steps: [{run: [change]}]"), "operation": `{name: a, tell: done}`} {
		t.Run(name, func(t *testing.T) {
			withWebPoolOfSize(t, 1, func(w *testEnv) {
				w.startWorkflowWithSteps(`{name: ask, approve: {}}`, `{name: rest, wait: {for: 5s}}`, step, `{name: z, tell: end}`)
				w.waitForRun(runstate.Waiting, "")
				w.must(w.approve("bob"))
				w.waitForRun(runstate.Running, "")
				w.deleteUser("bob")
				w.waitForRun(runstate.Waiting, "asked again")
				w.wantCommands() // No command has run.
				w.must(w.approve("eve"))
				w.waitForRun(runstate.Succeeded, "")
			})
		})
	}
}

// bob approves after the first machine, and is deleted during the second. The third must wait for a new approval.
func TestNextWaveNeedsNewApprovalIfApproverIsDeleted(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1", "100%"], approve: {}, steps: [{run: [change]}]`))
		w.waitForRun(runstate.Waiting, "")
		w.must(w.approve("bob"))
		for len(w.commands()) < 2 {
			time.Sleep(time.Second)
		}
		w.deleteUser("bob")
		w.waitForRun(runstate.Waiting, "asked again")
		if got := w.commands(); len(got) != 2 {
			t.Errorf("ran %q, want two commands", got)
		}
		w.must(w.approve("eve"))
		w.waitForRun(runstate.Succeeded, "")
	})
}
