package runs

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// restoredReason is prefixed to the reason that a restored run had in the snapshot.
const restoredReason = "it comes from a restored snapshot, and may have finished or been cancelled since; in the snapshot: "

// PauseRestored is called when the cluster is restored from a snapshot. It pauses every unfinished workflow run, because the run may
// have progressed or ended after the snapshot was taken, and an operator must decide whether to continue it. It also marks the
// snapshot's events as seen, so that they do not trigger runs a second time.
func (a *Applier) PauseRestored() {
	for present := range a.ActiveRuns() {
		r, err := a.editRun(present.GetMetadata().GetName())
		if err != nil || r.GetRestoredState() != "" {
			continue
		}
		r.RestoredState = r.GetState()
		// A paused run does not reserve its waiting machines, so the leader neither reboots nor replaces them for the run.
		editMachines(r, runstate.Running, func(m *provisionrv1.MachineRun) { m.State = runstate.Waiting })
		a.setRunState(r, runstate.Paused, restoredReason+cmp.Or(r.GetReason(), r.GetState()))
		a.Put(r)
	}
	// The incarnation rises with each restore, so events of a lower incarnation come from the snapshot.
	var lastRestored uint64
	for e := range a.Events(0) {
		if e.GetVersion().GetIncarnation() < a.Position.GetIncarnation() {
			lastRestored = e.GetVersion().GetIndex()
		}
	}
	for w := range a.Workflows() {
		a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) { s.SeenEvent = max(s.SeenEvent, lastRestored) })
	}
}

// ResumeAfterRecovery is called when a restored cluster resumes normal operation. It skips the scheduled starts that fell between the
// snapshot and now, and restarts the timeouts of the runs that an operator has already resumed.
func (a *Applier) ResumeAfterRecovery() {
	for w := range a.Workflows() {
		a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) { s.SeenTime = a.Now })
	}
	for present := range a.ActiveRuns() {
		if r, err := a.editRun(present.GetMetadata().GetName()); err == nil && r.GetRestoredState() == "" {
			a.renewDeadlines(r)
			a.Put(r)
		}
	}
}

// releaseRestored turns a run that was paused by a restore into an ordinary paused run.
func (a *Applier) releaseRestored(r *provisionrv1.WorkflowRun) {
	r.RestoredState, r.Reason = "", strings.TrimPrefix(r.GetReason(), restoredReason)
	a.renewDeadlines(r)
}

// cancelRestored ends a restored run at once. Its undo steps are as outdated as the others, so they do not run.
func (a *Applier) cancelRestored(r *provisionrv1.WorkflowRun, by string) {
	if step := state.CurrentStep(r); step != nil && step.GetEnded() == nil {
		step.State, step.Reason, step.Ended = runstate.Unknown, "the snapshot was taken during this step", a.Now
		editMachines(r, runstate.Waiting, func(m *provisionrv1.MachineRun) { m.State, m.Reason = runstate.Unknown, "" })
	}
	r.RestoredState, r.Outcome = "", runstate.Cancelled
	a.setRunState(r, runstate.Cancelled, "cancelled "+by+"; it came from a restored snapshot, so nothing was undone")
	a.archive(r)
	a.Put(r)
}

// renewDeadlines restarts the timeouts of the current step.
func (a *Applier) renewDeadlines(r *provisionrv1.WorkflowRun) {
	step := state.CurrentStep(r)
	if step == nil || step.GetEnded() != nil {
		return
	}
	renewed := func(since, deadline *timestamppb.Timestamp) *timestamppb.Timestamp {
		return timestamppb.New(a.Now.AsTime().Add(deadline.AsTime().Sub(since.AsTime())))
	}
	step.Deadline = nil // The leader sets the next one.
	if gate := step.GetGate(); gate != nil && step.GetState() == runstate.Waiting {
		step.Gate = state.ShallowCopy(gate)
		step.Gate.Asked, step.Gate.Expires = a.Now, renewed(gate.GetAsked(), gate.GetExpires())
	}
	editMachines(r, runstate.Settling, func(m *provisionrv1.MachineRun) { m.Ended, m.Deadline = a.Now, renewed(m.GetEnded(), m.GetDeadline()) })
}

// editMachines calls edit on a copy of each machine of the current step whose state is inState, and puts the copy in the step. The run
// must come from [Applier.editRun].
func editMachines(r *provisionrv1.WorkflowRun, inState string, edit func(*provisionrv1.MachineRun)) {
	step := state.CurrentStep(r)
	if step == nil {
		return
	}
	step.Machines = slices.Clone(step.Machines)
	for i, m := range step.Machines {
		if m.GetState() == inState {
			step.Machines[i] = state.ShallowCopy(m)
			edit(step.Machines[i])
		}
	}
}
