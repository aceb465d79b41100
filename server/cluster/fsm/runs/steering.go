package runs

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

// AnswerGate records an approval or a rejection of the step at which a workflow run waits. The answer is validated in the state machine
// because the Raft log puts concurrent answers in order.
func (a *Applier) AnswerGate(c *raftlogv1.AnswerGate) *errs.Error {
	r, err := a.editRun(c.GetRun())
	if err != nil {
		return err
	}
	if err := a.checkAnswer(r, c); err != nil {
		return err
	}
	given, step := c.GetAnswer(), state.CurrentStep(r)
	answer := &provisionrv1.ApprovalAnswer{
		Caller: a.Caller, Time: a.Now, From: text.Head(given.GetFrom(), rules.MaxName),
		Approved: given.GetApproved(), Comment: text.Head(given.GetComment(), rules.MaxDetail),
	}
	step.Gate = state.ShallowCopy(step.Gate)
	step.Gate.Answers = append(slices.Clone(step.Gate.Answers), answer)
	a.recordRunEvent(event.WorkflowAnswered.New(c.GetRun(),
		fmt.Sprintf("step %s of run %s was %s: %s", step.GetName(), c.GetRun(), describeAnswer(answer), answer.GetComment())))
	a.Put(r)
	return nil
}

// checkAnswer returns an error unless the run is waiting for approval and the caller may give this answer.
func (a *Applier) checkAnswer(r *provisionrv1.WorkflowRun, c *raftlogv1.AnswerGate) *errs.Error {
	name, caller, step := c.GetRun(), a.Caller, state.CurrentStep(r)
	gate := step.GetGate()
	answers := gate.GetAnswers()
	rejected := slices.ContainsFunc(answers, func(x *provisionrv1.ApprovalAnswer) bool { return !x.GetApproved() })
	decided := rejected || len(answers) >= state.Quorum(gate.GetApproval())
	switch denied := state.MayAnswer(r, gate.GetApproval(), caller); {
	// An active run that has an outcome is being undone.
	case step.GetState() != runstate.Waiting || r.GetOutcome() != "" || decided:
		return errs.New(errs.Conflict, "run %s is not waiting for approval%s", name, lastAnswerClause(r))
	case !a.Now.AsTime().Before(gate.GetExpires().AsTime()):
		return errs.New(errs.Conflict, "the approval request of run %s has expired", name).WithHint("start a new run")
	case len(c.GetShown()) > 0 && !slices.Equal(c.GetShown(), gate.GetShown()):
		return errs.New(errs.Conflict, "the approval request of run %s has changed since it was shown", name).
			WithHint("review it with `provisionr workflow show %s`", name)
	case denied != nil:
		return errs.New(errs.Denied, "%s may not approve or reject run %s: %w", caller.GetName(), name, denied)
	case slices.ContainsFunc(answers, func(x *provisionrv1.ApprovalAnswer) bool { return x.GetCaller().GetName() == caller.GetName() }):
		return errs.New(errs.Exists, "%s has already approved run %s", caller.GetName(), name).WithHint("it needs another person's approval")
	case !c.GetAnswer().GetApproved() && c.GetAnswer().GetComment() == "":
		return errs.New(errs.Invalid, "a rejection needs a reason").WithHint("give one with --message")
	}
	return nil
}

func describeAnswer(answer *provisionrv1.ApprovalAnswer) string {
	verb := "rejected"
	if answer.GetApproved() {
		verb = "approved"
	}
	return fmt.Sprintf("%s by %s at %s", verb, answer.GetCaller().GetName(), answer.GetTime().AsTime().Format(time.RFC3339))
}

// lastAnswerClause returns a clause that names the latest answer to an approval, or "".
func lastAnswerClause(r *provisionrv1.WorkflowRun) string {
	for _, s := range slices.Backward(r.GetSteps()) {
		if answers := s.GetGate().GetAnswers(); len(answers) > 0 {
			return fmt.Sprintf("; step %s was %s", s.GetName(), describeAnswer(answers[len(answers)-1]))
		}
	}
	return ""
}

// SteerRun pauses, resumes or cancels a run, or retries or skips the step that blocks it. Pause, resume and cancel are idempotent.
func (a *Applier) SteerRun(c *raftlogv1.SteerRun) *errs.Error {
	r, err := a.editRun(c.GetRun())
	if err != nil {
		return err
	}
	by := strings.TrimSuffix("by "+a.Caller.GetName()+": "+c.GetReason(), ": ")
	// RestoredState is set while a restore from a snapshot keeps the run paused.
	if r.GetRestoredState() != "" && c.GetAction() != "pause" {
		if c.GetAction() == "cancel" {
			a.cancelRestored(r, by)
			return nil
		}
		a.releaseRestored(r)
	}
	canTakeOver := r.GetState() == runstate.Paused || c.GetAction() == "cancel"
	if c.GetTakeOver() && canTakeOver && a.StarterLostRight(r) {
		a.takeOver(r, c.GetAction() != "cancel")
	}
	to, reason := runstate.Running, "resumed "+by
	// A run gets its outcome, such as failed or cancelled, before its undo steps run. It is then concluded but has not ended.
	concluded := r.GetOutcome() != ""
	switch c.GetAction() {
	case "pause":
		if r.GetState() == runstate.Paused {
			return nil
		}
		to, reason = runstate.Paused, by
	case "resume":
		if r.GetState() != runstate.Paused {
			return nil
		}
		// Blocked means that a failure or an unknown result has paused the run, and not a person.
		if state.Blocked(r) {
			return errs.New(errs.Conflict, "cannot resume run %s: %s", c.GetRun(), r.GetReason()).
				WithHint("decide with `provisionr workflow retry %s`, or with skip or cancel", c.GetRun())
		}
	case "retry", "skip":
		if !state.Blocked(r) {
			return errs.New(errs.Conflict, "run %s has nothing to %s: no failure or unknown result has paused it", c.GetRun(), c.GetAction()).
				WithHint("see `provisionr workflow show %s`; resume ends a manual pause", c.GetRun())
		}
		reason = c.GetAction() + " requested " + by
		a.unblockRun(r, c.GetAction() == "skip", reason)
	case "cancel":
		if !concluded {
			r.Outcome, reason = runstate.Cancelled, "cancelled "+by
		}
	default:
		return errs.New(errs.Invalid, "unknown action %q", text.Head(c.GetAction(), rules.MaxName)).WithHint("use pause, resume, retry, skip or cancel")
	}
	if concluded {
		reason = r.GetReason() // The run will end with the cause of its outcome.
	}
	if r.GetOutcome() != "" && to == runstate.Running {
		to = runstate.Undoing
	}
	a.setRunState(r, to, reason)
	a.Put(r)
	return nil
}

// unblockRun retries or skips the current step or, if it has machines, those that failed or have an unknown result.
func (a *Applier) unblockRun(r *provisionrv1.WorkflowRun, skip bool, reason string) {
	step := state.CurrentStep(r)
	switch {
	case skip && len(step.GetMachines()) == 0:
		step.State, step.Reason = runstate.Skipped, reason
		return
	case step.GetAttempt() == 0: // Its condition or selection failed, so it begins from scratch.
		r.Steps = r.Steps[:len(r.Steps)-1]
		return
	}
	step.State, step.Started = runstate.Running, a.Now
	step.Reason, step.Output, step.Handle, step.Deadline, step.Ended = "", "", "", nil, nil
	step.Attempt++
	step.Machines = slices.Clone(step.Machines)
	for i, m := range step.Machines {
		if m.GetState() != runstate.Failed && m.GetState() != runstate.Unknown {
			continue
		}
		m = state.ShallowCopy(m)
		if skip {
			m.State, m.Reason = runstate.Skipped, reason
		} else {
			m.State, m.Reason, m.Attempt, m.Deadline, m.Ended = runstate.Pending, "", 1, nil, nil
		}
		step.Machines[i] = m
	}
}
