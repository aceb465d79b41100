package workflow

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/restored"
)

// restoreWithCommandUnderWay leaves flow-1 as it is after the restore of a snapshot in which its command was about to be sent. The
// command's deadline has passed and the cluster has resumed, but nobody has decided on the run.
func (w *world) restoreWithCommandUnderWay() {
	w.outage()
	w.launch(onWeb("steps: [{run: [wipe]}], undo: [{run: [unwipe]}]"))
	for len(inState(state.CurrentStep(w.run()), runstate.Running)) == 0 {
		change := next(view{snapshot: w.Read(), now: time.Now()}, w.run()).change
		w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_AdvanceRun{AdvanceRun: change}}))
	}
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginRecovery{BeginRecovery: &raftlogv1.BeginRecovery{}}}))
	w.lead()
	time.Sleep(commandTimeout)
	if !w.Read().Recovering() {
		w.t.Fatal("the cluster has resumed by itself in spite of a restored run")
	}
	end := &raftlogv1.EndRecovery{Fingerprint: restored.Fingerprint(w.Read())}
	w.must(w.DoAs(admin("ann"), &raftlogv1.Command{Kind: &raftlogv1.Command_EndRecovery{EndRecovery: end}}))
	time.Sleep(time.Minute)
	w.reaches(runstate.Paused, "restored snapshot")
	w.ran()
}

// Safeguard: A restored run executes nothing unless a person resumes it, not even its undo steps.
func TestCancellingARestoredRunExecutesNothing(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.restoreWithCommandUnderWay()
		w.must(w.steer("cancel"))
		w.reaches(runstate.Cancelled, "nothing was undone")
		w.ran()
	})
}

func TestRestoredRunResumesWithNewDeadlines(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.restoreWithCommandUnderWay()
		w.must(w.steer("resume"))
		w.reaches(runstate.Succeeded, "")
		if got := w.commands(); len(got) != 1 {
			t.Errorf("ran %q, want one command", got)
		}
	})
}
