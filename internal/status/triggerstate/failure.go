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

// NeedsPerson reports whether a triggered run, which a schedule, an event or a webhook started, has ended in a way that an operator
// must be told about: it failed or expired, or an undo step did not succeed.
//
// Cancelling or rejecting a run is not enough, because the user who did so already knows. Child runs are excluded, because the parent
// run handles their failure.
func NeedsPerson(r *provisionrv1.WorkflowRun) bool {
	// Cause names the trigger, and is empty for a run that a user started.
	if r.GetCause() == "" || r.GetParent() != "" || r.GetEnded() == nil {
		return false
	}
	undoFailed := slices.ContainsFunc(r.GetSteps(), func(s *provisionrv1.StepRun) bool {
		return s.GetUndoes() && s.GetState() != runstate.Succeeded
	})
	return undoFailed || r.GetState() == runstate.Failed || r.GetState() == runstate.Expired
}

// AfterFailure returns a workflow's failure record f, updated with the failed run r. f is nil before the first failure.
func AfterFailure(f *provisionrv1.TriggerFailure, r *provisionrv1.WorkflowRun) *provisionrv1.TriggerFailure {
	name := r.GetMetadata().GetName()
	f = incrementFailures(f, r.GetEnded())
	f.Run = name
	f.Cause = r.GetCause()
	f.Reason = runstate.Describe(name, r.GetState(), r.GetReason())
	return f
}

// AfterMiss is like [AfterFailure] for a trigger that fired but started no run. missed is a [Cause].
func AfterMiss(f *provisionrv1.TriggerFailure, missed string, at *timestamppb.Timestamp) *provisionrv1.TriggerFailure {
	trigger, why, _ := strings.Cut(missed, causeSeparator)
	f = incrementFailures(f, at)
	f.Cause, f.Reason = trigger, "no run was started: "+why
	return f
}

func incrementFailures(f *provisionrv1.TriggerFailure, at *timestamppb.Timestamp) *provisionrv1.TriggerFailure {
	if f == nil {
		return &provisionrv1.TriggerFailure{Count: 1, Since: at, LastTime: at}
	}
	return &provisionrv1.TriggerFailure{Count: f.GetCount() + 1, Since: f.GetSince(), LastTime: at}
}

// AfterSuccess returns a workflow's failure record after a run has succeeded, or nil if no failure remains. history yields the other
// runs, of any workflow.
//
// A success clears only the failures of the same job (see sameJob). For example, if the backups of pools a and b have failed, and a
// backup of b then succeeds, the record reports the failure of a again.
func AfterSuccess(
	f *provisionrv1.TriggerFailure, success *provisionrv1.WorkflowRun, history iter.Seq[*provisionrv1.WorkflowRun],
) *provisionrv1.TriggerFailure {
	startedManually := success.GetCause() == ""
	// If the latest failure was a trigger that started no run, the success of a different trigger does not clear it.
	if f.GetRun() == "" && !startedManually && trigger(success.GetCause()) != f.GetCause() {
		return f
	}
	// Replay the runs that have ended since the first recorded failure, to find the failures that no later success has cleared.
	var ended, unresolved []*provisionrv1.WorkflowRun
	for r := range history {
		if r.GetWorkflow() == success.GetWorkflow() && r.GetEnded() != nil && !r.GetEnded().AsTime().Before(f.GetSince().AsTime()) {
			ended = append(ended, r)
		}
	}
	slices.SortStableFunc(ended, func(a, b *provisionrv1.WorkflowRun) int { return a.GetEnded().AsTime().Compare(b.GetEnded().AsTime()) })
	for _, r := range append(ended, success) {
		if NeedsPerson(r) {
			unresolved = append(unresolved, r)
		} else if r.GetState() == runstate.Succeeded {
			unresolved = slices.DeleteFunc(unresolved, func(failed *provisionrv1.WorkflowRun) bool { return sameJob(failed, r) })
		}
	}
	var remaining *provisionrv1.TriggerFailure
	for _, r := range unresolved {
		remaining = AfterFailure(remaining, r)
	}
	if remaining != nil && remaining.GetRun() == f.GetRun() {
		return f // The count in f also includes runs that were removed from the history.
	}
	return remaining
}

// sameJob reports whether a later run of a workflow repeats an earlier one. It does if it has the same parameters, or if the same
// schedule started both, because the schedule's parameters may have been corrected in between.
func sameJob(earlier, later *provisionrv1.WorkflowRun) bool {
	if s := scheduleOf(earlier); s != "" && s == scheduleOf(later) {
		return true
	}
	return !slices.ContainsFunc(later.GetSpec().GetParameters(), func(p *provisionrv1.WorkflowParameter) bool {
		before, had := earlier.GetParameters()[p.GetName()]
		// Secret parameters cannot be compared, because each run stores the value under its own name.
		return had && p.GetType() != "secret" && before != later.GetParameters()[p.GetName()]
	})
}

const schedulePrefix = "schedule-"

// ScheduleKey returns the key that identifies a scheduled run, given the index of its trigger and its scheduled Unix time.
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

// causeSeparator ends the trigger in a [Cause]. It is part of the stored format, and occurs in no trigger.
const causeSeparator = ": "

// Cause returns the stored cause of a run, or of a start that was missed: the trigger, by which a later success clears a failure, and a
// detail for people, which may be empty.
func Cause(trigger, detail string) string {
	return strings.TrimSuffix(trigger+causeSeparator+detail, causeSeparator)
}

// trigger returns the trigger in a [Cause].
func trigger(cause string) string {
	name, _, _ := strings.Cut(cause, causeSeparator)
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
	return fmt.Sprintf("workflow %s %s %s %s: %s", workflow, Headline(f), when, formatMinute(f.GetSince().AsTime()), Detail(f))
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
