package triggerstate

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NeedsPerson reports whether a run that a schedule, an event or a webhook started has ended badly. Whoever cancels or rejects a run
// knows of it, but not that its undo failed. The failure of a child run is its parent's to handle.
func NeedsPerson(r *provisionrv1.WorkflowRun) bool {
	if r.GetCause() == "" || r.GetParent() != "" || r.GetEnded() == nil {
		return false
	}
	undoFailed := slices.ContainsFunc(r.GetSteps(), func(s *provisionrv1.StepRun) bool {
		return s.GetUndoes() && s.GetState() != runstate.Succeeded
	})
	return undoFailed || r.GetState() == runstate.Failed || r.GetState() == runstate.Expired
}

// AfterFailure returns a workflow's failure, which may be nil, with one more run that needs a person.
func AfterFailure(f *provisionrv1.TriggerFailure, r *provisionrv1.WorkflowRun) *provisionrv1.TriggerFailure {
	name := r.GetMetadata().GetName()
	f = oneMore(f, r.GetEnded())
	f.Run, f.Cause, f.Reason = name, r.GetCause(), runstate.Describe(name, r.GetState(), r.GetReason())
	return f
}

// AfterMiss returns a workflow's failure, which may be nil, with one more firing that started no run. missed is "TRIGGER: WHY".
func AfterMiss(f *provisionrv1.TriggerFailure, missed string, at *timestamppb.Timestamp) *provisionrv1.TriggerFailure {
	trigger, why, _ := strings.Cut(missed, ": ")
	f = oneMore(f, at)
	f.Cause, f.Reason = trigger, "no run was started: "+why
	return f
}

func oneMore(f *provisionrv1.TriggerFailure, at *timestamppb.Timestamp) *provisionrv1.TriggerFailure {
	if f == nil {
		return &provisionrv1.TriggerFailure{Count: 1, Since: at, LastTime: at}
	}
	return &provisionrv1.TriggerFailure{Count: f.GetCount() + 1, Since: f.GetSince(), LastTime: at}
}

// AfterSuccess returns what is left of a workflow's failure after a run has succeeded, or nil. A success makes up only for the same
// job: if the backups of the pools a and b have failed, and that of b then succeeds, the failure is that of a again. history yields
// the other runs, of any workflow.
func AfterSuccess(
	f *provisionrv1.TriggerFailure, success *provisionrv1.WorkflowRun, history iter.Seq[*provisionrv1.WorkflowRun],
) *provisionrv1.TriggerFailure {
	byHand := success.GetCause() == ""
	if f.GetRun() == "" && !byHand && trigger(success.GetCause()) != f.GetCause() {
		return f
	}
	var ended, open []*provisionrv1.WorkflowRun
	for r := range history {
		if r.GetWorkflow() == success.GetWorkflow() && r.GetEnded() != nil && !r.GetEnded().AsTime().Before(f.GetSince().AsTime()) {
			ended = append(ended, r)
		}
	}
	slices.SortStableFunc(ended, func(a, b *provisionrv1.WorkflowRun) int { return a.GetEnded().AsTime().Compare(b.GetEnded().AsTime()) })
	for _, r := range append(ended, success) {
		if NeedsPerson(r) {
			open = append(open, r)
		} else if r.GetState() == runstate.Succeeded {
			open = slices.DeleteFunc(open, func(failed *provisionrv1.WorkflowRun) bool { return sameJob(failed, r) })
		}
	}
	var left *provisionrv1.TriggerFailure
	for _, r := range open {
		left = AfterFailure(left, r)
	}
	if left != nil && left.GetRun() == f.GetRun() {
		return f // Its count includes runs that have left the history.
	}
	return left
}

// sameJob reports whether a later run of a workflow repeats an earlier one: it has the same parameters, or the same schedule started
// it after they were corrected.
func sameJob(earlier, later *provisionrv1.WorkflowRun) bool {
	if s := scheduleOf(earlier); s != "" && s == scheduleOf(later) {
		return true
	}
	return !slices.ContainsFunc(later.GetSpec().GetParameters(), func(p *provisionrv1.WorkflowParameter) bool {
		before, had := earlier.GetParameters()[p.GetName()]
		// Each run has its own name for the value of a secret.
		return had && p.GetType() != "secret" && before != later.GetParameters()[p.GetName()]
	})
}

const schedulePrefix = "schedule-"

// ScheduleKey returns the key of the run that the trigger with an index starts at a Unix time.
func ScheduleKey(index int, unix int64) string {
	return fmt.Sprintf("%s%d-%d", schedulePrefix, index, unix)
}

// scheduleOf returns the index in a run's [ScheduleKey], or "" if no schedule started it.
func scheduleOf(r *provisionrv1.WorkflowRun) string {
	rest, ok := strings.CutPrefix(r.GetKey(), schedulePrefix)
	if !ok || r.GetCause() == "" {
		return ""
	}
	index, _, _ := strings.Cut(rest, "-")
	return index
}

// trigger returns a run's cause without the message of its event.
func trigger(cause string) string {
	name, _, _ := strings.Cut(cause, ": ")
	return name
}

// LastSuccesses returns the run of each workflow that succeeded last.
func LastSuccesses(history iter.Seq[*provisionrv1.WorkflowRun]) map[string]*provisionrv1.WorkflowRun {
	last := map[string]*provisionrv1.WorkflowRun{}
	for r := range history {
		if r.GetState() == runstate.Succeeded && !r.GetEnded().AsTime().Before(last[r.GetWorkflow()].GetEnded().AsTime()) {
			last[r.GetWorkflow()] = r
		}
	}
	return last
}

// Headline returns a clause such as "has failed 12 times in a row".
func Headline(f *provisionrv1.TriggerFailure) string {
	if f.GetCount() > 1 {
		return fmt.Sprintf("has failed %d times in a row", f.GetCount())
	}
	return "has failed"
}

// Detail says which trigger failed last, and why.
func Detail(f *provisionrv1.TriggerFailure) string {
	return trigger(f.GetCause()) + ": " + f.GetReason()
}

// DescribeFailure returns a sentence about the failure of a workflow.
func DescribeFailure(workflow string, f *provisionrv1.TriggerFailure) string {
	when := "at"
	if f.GetCount() > 1 {
		when = "since"
	}
	return fmt.Sprintf("workflow %s %s %s %s: %s", workflow, Headline(f), when, minute(f.GetSince().AsTime()), Detail(f))
}

// Remedies returns the commands that deal with the failure of a workflow.
func Remedies(w *provisionrv1.Workflow) (all []*provisionrv1.Remedy) {
	add := func(verb, name, effect string) {
		all = append(all, &provisionrv1.Remedy{Command: "provisionr workflow " + verb + " " + name, Effect: effect})
	}
	if run := w.GetStatus().GetFailure().GetRun(); run != "" {
		add("logs", run, "shows the output")
	}
	if HasSchedule(w) && w.GetStatus().GetSuspension() == nil {
		add("suspend", w.GetMetadata().GetName(), "stops its schedules")
	}
	add("acknowledge", w.GetMetadata().GetName(), "clears this until the next failure")
	return all
}
