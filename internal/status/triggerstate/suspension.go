// Package triggerstate computes and describes the state of a workflow's triggers: whether its schedules are suspended, and whether its
// unattended runs are failing. It does no I/O and does not read the clock, because the deterministic Raft state machine uses it.
package triggerstate

import (
	"slices"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The actions of SteerWorkflow.
const (
	Suspend     = "suspend"
	Resume      = "resume"
	Acknowledge = "acknowledge"
)

// Suspension returns the suspension of a workflow's schedules that is in force at a time, or nil.
func Suspension(w *provisionrv1.Workflow, at time.Time) *provisionrv1.Suspension {
	s := w.GetStatus().GetSuspension()
	if until := s.GetUntil(); until != nil && !at.Before(until.AsTime()) {
		return nil
	}
	return s
}

// Times are the times of a schedule.
type Times interface {
	// Next returns the first time after the given one, or zero if there is none.
	Next(after time.Time) time.Time
}

// Next returns the first time of a workflow's schedule after the given one that is not suspended, or zero if there is none.
func Next(w *provisionrv1.Workflow, times Times, after time.Time) time.Time {
	switch s := Suspension(w, after); {
	case s == nil:
		return times.Next(after)
	case s.GetUntil() == nil:
		return time.Time{}
	default:
		return times.Next(s.GetUntil().AsTime())
	}
}

// HasSchedule reports whether one of a workflow's triggers is a schedule.
func HasSchedule(w *provisionrv1.Workflow) bool {
	return slices.ContainsFunc(w.GetSpec().GetTriggers(), func(t *provisionrv1.WorkflowTrigger) bool { return t.GetSchedule() != "" })
}

// DescribeSuspension returns a clause such as "suspended by ann until 2026-01-02 03:04 UTC: the disks are being moved".
func DescribeSuspension(s *provisionrv1.Suspension) string {
	period := "since " + formatMinute(s.GetSince().AsTime())
	if s.GetUntil() != nil {
		period = "until " + formatMinute(s.GetUntil().AsTime())
	}
	return strings.TrimSuffix("suspended by "+s.GetBy()+" "+period+": "+s.GetReason(), ": ")
}

func formatMinute(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
