// Package meaning preserves the behaviour of workflows that were stored by an older release. Releases 0.2.0 and 0.3.0 interpret some
// templates, conditions, scripts and schedules differently, and neither recorded which of them had stored a workflow. The package does
// no I/O, and its errors never quote a value.
package meaning

import (
	"cmp"
	"iter"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Release identifies the release whose semantics apply to a workflow. Its values are stored in the state.
type Release string

// The possible semantics. With Unknown, a field is accepted only if Old and Current give the same result.
const (
	Current Release = ""
	Old     Release = "0.2.0"
	Unknown Release = "unknown"
)

// changedLevel is the feature level of 0.3.0. Above this level, each workflow records its release.
const changedLevel = 6

// Stored returns the release that is recorded in a workflow.
func Stored(w *provisionrv1.Workflow) Release {
	if w.GetSpec().GetWrittenFor() == "0.3.0" {
		return Current
	}
	return Release(cmp.Or(w.GetSpec().GetWrittenFor(), w.GetStatus().GetWrittenFor()))
}

// Of returns the release that a workflow was written for, given the cluster's feature level, all its workflows, and its events, oldest
// first. In a 0.3.0 cluster, it infers from the events whether the spec was last written before or after the upgrade. The state machine
// depends on the results, so they must never change.
func Of(w *provisionrv1.Workflow, level uint32, all iter.Seq[*provisionrv1.Workflow], events iter.Seq[*provisionrv1.Event]) Release {
	if level < changedLevel {
		return Old
	}
	if level > changedLevel {
		return Stored(w)
	}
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
		case "ClusterInitialised":
			hasAllEvents = true
		case "FeatureLevelRaised":
			raised = e
		case "WorkflowCreated", "WorkflowChanged":
			if compare(e.GetVersion(), m.GetVersion()) == 0 {
				relabelled--
			}
		}
	}
	switch {
	case raised == nil && (hasAllEvents || relabelled <= 0): // The level never rose, or did so before the oldest event.
		return Current
	case raised == nil:
		return Unknown
	case compare(m.GetVersion(), raised.GetVersion()) < 0:
		return Old
	case m.GetCreated().AsTime().After(raised.GetTime().AsTime()):
		return Current
	case m.GetGeneration() == 1:
		return Old
	case relabelled <= 0:
		return Current
	}
	return Unknown
}

// compare orders log entries.
func compare(a, b *provisionrv1.Version) int {
	return cmp.Or(cmp.Compare(a.GetIncarnation(), b.GetIncarnation()), cmp.Compare(a.GetIndex(), b.GetIndex()))
}

// Refusal is the error for a step that is ambiguous or unsafe under its workflow's semantics. Its text says how to edit the workflow.
type Refusal string

func (r Refusal) Error() string { return string(r) }

const writtenForHint = "add `writtenFor: 0.2.0` or `writtenFor: 0.3.0` to the workflow's spec"

// ErrUnknown is returned if the releases disagree and the workflow's release is unknown.
const ErrUnknown = Refusal("0.2.0 and 0.3.0 read this differently, and the cluster cannot tell which of them stored the workflow: " +
	writtenForHint + ", and apply it")

const errStructure = Refusal("0.2.0, whose meaning the workflow has, would let a value add fields or change the structure here: " +
	"if that is meant, write `| asIs` after the value; to keep it one value, add `writtenFor: 0.3.0` to the workflow's spec")

// choose returns old or current, depending on r. For Unknown, it fails unless they are equal.
func choose[T comparable](r Release, old, current T) (T, error) {
	switch {
	case r == Old:
		return old, nil
	case r == Unknown && old != current:
		return *new(T), ErrUnknown
	}
	return current, nil
}
