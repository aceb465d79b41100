// Package meaning finds the stored workflows that were written for the rules of release 0.2.0, and would behave differently today. Such
// a workflow has a mark, which is stored in the fields written_for, and refuses to run until it is applied again.
//
// The state machine depends on the results of this package, so they must never change. The package does no I/O.
package meaning

import (
	"cmp"
	"iter"

	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The values of the fields written_for.
const (
	// Old marks a workflow that was written for 0.2.0.
	Old = "0.2.0"
	// Unknown marks a workflow that may have been. Release 0.3.0 changed the rules, and did not record which workflows it had stored.
	Unknown = "unknown"
	// Reviewed, in a spec, overrides the mark in the status.
	Reviewed = "0.3.0"
)

// Mark returns [Old], [Unknown], or "" for a workflow that was written for today's rules. w may be nil.
func Mark(w *provisionrv1.Workflow) string {
	if w.GetSpec().GetWrittenFor() == Reviewed {
		return ""
	}
	return cmp.Or(w.GetSpec().GetWrittenFor(), w.GetStatus().GetWrittenFor())
}

// FromEvents infers the mark of a workflow in a cluster of 0.3.0, given all its workflows and its events, oldest first. The events show
// whether the spec was last written before or after the upgrade from 0.2.0.
func FromEvents(w *provisionrv1.Workflow, all iter.Seq[*provisionrv1.Workflow], events iter.Seq[*provisionrv1.Event]) string {
	m := w.GetMetadata()
	var raised *provisionrv1.Event
	// relabelled counts the workflows that were last written in the same log entry as w, but without a change of their spec. Events do
	// not name their workflow, so only a count of 0 proves that w's spec changed then.
	relabelled, hasAllEvents := 0, false
	for other := range all {
		if compare(other.GetMetadata().GetVersion(), m.GetVersion()) == 0 {
			relabelled++
		}
	}
	for e := range events {
		switch e.GetReason() {
		case event.ClusterInitialised.Reason():
			hasAllEvents = true
		case event.FeatureLevelRaised.Reason():
			raised = e
		case event.WorkflowCreated.Reason(), event.WorkflowChanged.Reason():
			if compare(e.GetVersion(), m.GetVersion()) == 0 {
				relabelled--
			}
		}
	}
	switch {
	case raised == nil && (hasAllEvents || relabelled <= 0): // The level never rose, or did so before the oldest event.
		return ""
	case raised == nil:
		return Unknown
	case compare(m.GetVersion(), raised.GetVersion()) < 0:
		return Old
	case m.GetCreated().AsTime().After(raised.GetTime().AsTime()):
		return ""
	case m.GetGeneration() == 1:
		return Old
	case relabelled <= 0:
		return ""
	}
	return Unknown
}

// compare orders log entries.
func compare(a, b *provisionrv1.Version) int {
	return cmp.Or(cmp.Compare(a.GetIncarnation(), b.GetIncarnation()), cmp.Compare(a.GetIndex(), b.GetIndex()))
}
