package runs

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/status/triggerstate"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// SeeTriggers advances a workflow's trigger cursor, which is the last event and time that were checked for triggers. The cursor never
// moves back. SeeTriggers also records missed triggers and ends an expired suspension.
func (a *Applier) SeeTriggers(c *raftlogv1.SeeTriggers) *errs.Error {
	w := a.Workflow(c.GetWorkflow())
	if w == nil {
		return rules.NotFound("workflow", c.GetWorkflow())
	}
	if s := w.GetStatus(); c.GetEvent() < s.GetSeenEvent() || c.GetTime().AsTime().Before(s.GetSeenTime().AsTime()) {
		return errs.New(errs.Conflict, "the trigger cursor of workflow %s is already further", c.GetWorkflow())
	}
	a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) {
		s.SeenEvent, s.SeenTime = c.GetEvent(), c.GetTime()
		if s.Suspension != nil && triggerstate.Suspension(w, c.GetTime().AsTime()) == nil {
			s.Suspension = nil
			a.Record(event.WorkflowUnsuspended.New("the suspension of workflow " + c.GetWorkflow() + " has run out"))
		}
		for _, reason := range c.GetMissed() {
			reason = text.Head(reason, rules.MaxDetail)
			a.Record(event.TriggerMissed.New(fmt.Sprintf("workflow %s was not started by %s", c.GetWorkflow(), reason)))
			if !a.Replays(replay.TriggerFailuresForgotten) {
				s.Failure = triggerstate.AfterMiss(s.Failure, reason, a.Now)
			}
		}
	})
	return nil
}

// scheduleIsSuspended reports whether a run comes from a schedule that was suspended after the leader had found it due.
func (a *Applier) scheduleIsSuspended(w *provisionrv1.Workflow, c *raftlogv1.StartRun) bool {
	triggers := w.GetSpec().GetTriggers()
	scheduled := c.Trigger != nil && int(c.GetTrigger()) < len(triggers) && triggers[c.GetTrigger()].GetSchedule() != ""
	return scheduled && triggerstate.Suspension(w, a.Now.AsTime()) != nil
}

// updateWorkflowFailure records or clears the failure in a workflow's status after its run r has ended.
func (a *Applier) updateWorkflowFailure(r *provisionrv1.WorkflowRun) {
	w, name := a.Workflow(r.GetWorkflow()), r.GetMetadata().GetName()
	if w == nil || a.Replays(replay.TriggerFailuresForgotten) {
		return
	}
	failure := w.GetStatus().GetFailure()
	switch {
	case triggerstate.NeedsPerson(r):
		failure = triggerstate.AfterFailure(failure, r)
	case failure != nil && r.GetState() == runstate.Succeeded:
		if failure = triggerstate.AfterSuccess(failure, r, a.Runs()); failure == nil {
			a.recordFailureEnded(w, event.WorkflowRecovered, name, fmt.Sprintf("has recovered: run %s succeeded", name))
		}
	default:
		return
	}
	a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) { s.Failure = failure })
}

// recordFailureEnded records the event that a failed workflow has recovered or that its failure was acknowledged.
func (a *Applier) recordFailureEnded(w *provisionrv1.Workflow, kind event.AboutObject, run, how string) {
	name := w.GetMetadata().GetName()
	e := kind.New("workflow", name, "workflow "+name+" "+how)
	e.Run = run
	if a.Replays(replay.EventsHaveNoSubjects) {
		e.Subject = ""
	}
	a.Record(e)
}

// moveImportantRunsLast reorders the candidates for deletion so that each workflow's last successful run, and the run that its recorded
// failure refers to, come last. Otherwise a workflow that runs every minute would push a weekly workflow out of the history.
func (a *Applier) moveImportantRunsLast(ended []*provisionrv1.WorkflowRun) []*provisionrv1.WorkflowRun {
	if a.Replays(replay.TriggerFailuresForgotten) {
		return ended
	}
	successes := triggerstate.LastSuccesses(slices.Values(ended))
	var others, important []*provisionrv1.WorkflowRun
	for _, r := range ended {
		w := a.Workflow(r.GetWorkflow())
		if w != nil && (r == successes[r.GetWorkflow()] || r.GetMetadata().GetName() == w.GetStatus().GetFailure().GetRun()) {
			important = append(important, r)
		} else {
			others = append(others, r)
		}
	}
	return append(others, important...)
}

// SteerWorkflow suspends or resumes a workflow's schedules, or acknowledges its failure. Resume and acknowledge are idempotent.
func (a *Applier) SteerWorkflow(c *raftlogv1.SteerWorkflow) *errs.Error {
	name := c.GetWorkflow()
	w := a.Workflow(name)
	if w == nil {
		return rules.NotFound("workflow", name)
	}
	if err := a.MayChangeWorkflow(w); err != nil {
		return err
	}
	caller, reason := a.Caller.GetName(), text.Head(c.GetReason(), rules.MaxDetail)
	by := strings.TrimSuffix("by "+caller+": "+reason, ": ")
	switch c.GetAction() {
	case triggerstate.Suspend:
		if !triggerstate.HasSchedule(w) {
			return errs.New(errs.Conflict, "cannot suspend workflow %s: it has no schedule", name).
				WithHint("to stop an event trigger, remove it with `provisionr edit workflow %s`", name)
		}
		suspension := &provisionrv1.Suspension{Reason: reason, By: caller, Since: a.Now, Until: c.GetUntil()}
		a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) { s.Suspension = suspension })
		a.Record(event.WorkflowSuspended.New("workflow " + name + " is " + triggerstate.DescribeSuspension(suspension)))
	case triggerstate.Resume:
		if triggerstate.Suspension(w, a.Now.AsTime()) != nil {
			// Moving the cursor keeps the suspended times from counting as missed.
			a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) { s.Suspension, s.SeenTime = nil, a.Now })
			a.Record(event.WorkflowUnsuspended.New("the suspension of workflow " + name + " was ended " + by))
		}
	case triggerstate.Acknowledge:
		if w.GetStatus().GetFailure() != nil {
			a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) { s.Failure = nil })
			a.recordFailureEnded(w, event.WorkflowAcknowledged, "", "had failed, which was acknowledged "+by)
		}
	default:
		return errs.New(errs.Invalid, "unknown action %q", text.Head(c.GetAction(), rules.MaxName)).WithHint("use suspend, resume or acknowledge")
	}
	return nil
}

func (a *Applier) editWorkflowStatus(w *provisionrv1.Workflow, edit func(*provisionrv1.WorkflowStatus)) {
	status := &provisionrv1.WorkflowStatus{}
	proto.Merge(status, w.GetStatus())
	edit(status)
	w = state.ShallowCopy(w)
	w.Status = status
	a.Put(w)
}

// MayChangeWorkflow keeps an operator from replacing or deleting a workflow that is reserved for admins.
func (a *Applier) MayChangeWorkflow(present *provisionrv1.Workflow) *errs.Error {
	if caller, required := a.Caller, present.GetSpec().GetRole(); caller.GetKind() != "" && state.RoleOf(caller.GetRole()) < required {
		return errs.New(errs.Denied, "cannot change workflow %s: it requires the role %s", present.GetMetadata().GetName(), state.RoleName(required))
	}
	return nil
}
