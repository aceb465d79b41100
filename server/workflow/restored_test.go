package workflow

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/restored"
)

// restoreWithCommandUnderWay simulates restoring the cluster from a snapshot that was taken just before a run sent a command. On
// return, the command's deadline has passed and the cluster has resumed, but the run is still paused.
func (w *testEnv) restoreWithCommandUnderWay() {
	// Without a leader, advance the run by hand until its command is recorded as running.
	w.stopLeader()
	w.startWorkflowWithSteps(stepOnWeb("nonDisruptive: true, steps: [{run: [wipe]}], undo: [{run: [unwipe]}]"))
	for len(inState(state.CurrentStep(w.run()), runstate.Running)) == 0 {
		change := planRun(view{snapshot: w.Read(), now: time.Now()}, w.run()).change
		w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_AdvanceRun{AdvanceRun: change}}))
	}
	// Enter recovery, as a restored cluster does, and let the deadline pass.
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginRecovery{BeginRecovery: &raftlogv1.BeginRecovery{}}}))
	w.startLeader()
	time.Sleep(commandTimeout)
	if !w.Read().Recovering() {
		w.t.Fatal("the cluster has resumed by itself in spite of a restored run")
	}
	// An operator resumes the cluster, but not the run.
	end := &raftlogv1.EndRecovery{Fingerprint: restored.Fingerprint(w.Read())}
	w.must(w.DoAs(admin("ann"), &raftlogv1.Command{Kind: &raftlogv1.Command_EndRecovery{EndRecovery: end}}))
	time.Sleep(time.Minute)
	w.waitForRun(runstate.Paused, "restored snapshot")
	w.wantCommands() // No command has run.
}

// Safeguard: A restored run executes nothing unless a person resumes it, not even its undo steps.
func TestCancellingARestoredRunExecutesNothing(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.restoreWithCommandUnderWay()
		w.must(w.controlRun("cancel"))
		w.waitForRun(runstate.Cancelled, "nothing was undone")
		w.wantCommands() // No command has run.
	})
}

func TestRestoredRunResumesWithNewDeadlines(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.restoreWithCommandUnderWay()
		w.must(w.controlRun("resume"))
		w.waitForRun(runstate.Succeeded, "")
		if got := w.commands(); len(got) != 1 {
			t.Errorf("ran %q, want one command", got)
		}
	})
}
