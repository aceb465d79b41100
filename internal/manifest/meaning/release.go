// Package meaning keeps what a workflow meant when it was stored. Releases 0.2.0 and 0.3.0 read some templates, conditions, scripts and
// schedules differently, and neither recorded which of them had stored a workflow. The package is pure, and its errors repeat no value.
package meaning

import (
	"cmp"
	"iter"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Release says whose meaning counts. Its values are stored.
type Release string

// The meanings. With Unknown, only that is done on which the two others agree.
const (
	Current Release = ""
	Old     Release = "0.2.0"
	Unknown Release = "unknown"
)

// changedLevel is the feature level of 0.3.0. Above it, the meaning is stored.
const changedLevel = 6

// Stored returns the meaning that a workflow records.
func Stored(w *provisionrv1.Workflow) Release {
	if w.GetSpec().GetWrittenFor() == "0.3.0" {
		return Current
	}
	return Release(cmp.Or(w.GetSpec().GetWrittenFor(), w.GetStatus().GetWrittenFor()))
}

// Of returns the meaning of a workflow in a cluster with that feature level, those workflows and those events, oldest first.
// The state machine depends on its results, so they must never change.
func Of(w *provisionrv1.Workflow, level uint32, all iter.Seq[*provisionrv1.Workflow], events iter.Seq[*provisionrv1.Event]) Release {
	if level < changedLevel {
		return Old
	}
	if level > changedLevel {
		return Stored(w)
	}
	m := w.GetMetadata()
	var raised *provisionrv1.Event
	// relabelled counts the workflows that were written together with w, but got no new spec. Events do not name theirs.
	relabelled, complete := 0, false
	for other := range all {
		if compare(other.GetMetadata().GetVersion(), m.GetVersion()) == 0 {
			relabelled++
		}
	}
	for e := range events {
		switch e.GetReason() {
		case "ClusterInitialised":
			complete = true
		case "FeatureLevelRaised":
			raised = e
		case "WorkflowCreated", "WorkflowChanged":
			if compare(e.GetVersion(), m.GetVersion()) == 0 {
				relabelled--
			}
		}
	}
	switch {
	case raised == nil && (complete || relabelled <= 0): // The level never rose, or did so before the oldest event.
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

// Refusal says why a step is not done in either meaning, and names the edit.
type Refusal string

func (r Refusal) Error() string { return string(r) }

const choice = "add `writtenFor: 0.2.0` or `writtenFor: 0.3.0` to the workflow's spec"

// ErrUnknown is the refusal to guess.
const ErrUnknown = Refusal("0.2.0 and 0.3.0 read this differently, and the cluster cannot tell which of them stored the workflow: " +
	choice + ", and apply it")

const errStructure = Refusal("0.2.0, whose meaning the workflow has, would let a value add fields or change the structure here: " +
	"if that is meant, write `| asIs` after the value; to keep it one value, add `writtenFor: 0.3.0` to the workflow's spec")

// choose returns the result that counts.
func choose[T comparable](r Release, old, current T) (T, error) {
	switch {
	case r == Old:
		return old, nil
	case r == Unknown && old != current:
		return *new(T), ErrUnknown
	}
	return current, nil
}
