package state

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// Limits of the history. When a limit is reached, the oldest row is dropped.
const (
	// MaxEvents is how many events are kept.
	MaxEvents = 10000
	// MaxApplied is how many request ids are remembered.
	MaxApplied = 65536
)

// history contains the events and the results of applied requests, oldest first. Nearly every request adds such rows. Rows are appended
// at the end and dropped at the front, so all snapshots of a store can share one backing array.
type history struct {
	events  []*provisionrv1.Event
	applied []*raftlogv1.AppliedRequest
}

// fork returns the same rows for a second writer, whose first append copies them.
func (h history) fork() history { return history{slices.Clip(h.events), slices.Clip(h.applied)} }

// AddEvent appends an event and gives it a unique, increasing version. Version.Sub numbers the events that share a log index.
func (tx *Tx) AddEvent(e *provisionrv1.Event, at *provisionrv1.Version) {
	events := tx.meta.events
	e.Version = &provisionrv1.Version{Incarnation: at.GetIncarnation(), Index: at.GetIndex()}
	if n := len(events); n > 0 && events[n-1].GetVersion().GetIndex() == at.GetIndex() {
		e.Version.Sub = events[n-1].GetVersion().GetSub() + 1
	}
	if len(events) >= MaxEvents {
		events = events[1:]
	}
	tx.meta.events = append(events, e)
	tx.touched |= TableEvents
}

// UpdateEvent calls update for each event, newest first, until it returns a replacement or stop. It reports whether an event was
// replaced. The event keeps its position and version, so watchers do not receive it again.
func (tx *Tx) UpdateEvent(update func(*provisionrv1.Event) (next *provisionrv1.Event, stop bool)) bool {
	for i, e := range slices.Backward(tx.meta.events) {
		switch next, stop := update(e); {
		case next != nil:
			tx.meta.events = slices.Clone(tx.meta.events) // Earlier snapshots share the array.
			tx.meta.events[i] = next
			tx.touched |= TableEvents
			return true
		case stop:
			return false
		}
	}
	return false
}

// RewriteEvents replaces each event by the result of rewrite, which must not modify its argument. Watchers do not receive them again.
func (tx *Tx) RewriteEvents(rewrite func(*provisionrv1.Event) *provisionrv1.Event) {
	tx.meta.events = slices.Clone(tx.meta.events) // Earlier snapshots share the array.
	for i, e := range tx.meta.events {
		tx.meta.events[i] = rewrite(e)
	}
	tx.touched |= TableEvents
}

// Events yields the events after a Raft log index, oldest first, or all events if after is 0. The index refers to the current
// incarnation of the log; restoring a backup starts a new incarnation.
func (s *Snapshot) Events(after uint64) iter.Seq[*provisionrv1.Event] {
	if after == 0 {
		return slices.Values(s.meta.events)
	}
	start, _ := slices.BinarySearchFunc(s.meta.events, s.Version().GetIncarnation(), func(e *provisionrv1.Event, incarnation uint64) int {
		v := e.GetVersion()
		// The final -1 sorts the events at index after before the target, so that they are skipped too.
		return cmp.Or(cmp.Compare(v.GetIncarnation(), incarnation), cmp.Compare(v.GetIndex(), after), -1)
	})
	return slices.Values(s.meta.events[start:])
}

// SubjectOf returns the subject of an event as KIND/NAME, such as the resource that an agent reported on, or "".
func SubjectOf(e *provisionrv1.Event) string {
	return cmp.Or(e.GetSubject(), e.GetFailure().GetSubject())
}

// RememberRequest stores the result of a request, so that a retry gets the same result. The request's ID must be new.
func (tx *Tx) RememberRequest(a *raftlogv1.AppliedRequest) {
	applied := tx.meta.applied
	if len(applied) >= MaxApplied {
		tx.remove(tableApplied, applied[0])
		applied = applied[1:]
	}
	tx.meta.applied = append(applied, a)
	tx.insert(tableApplied, a)
}

// AppliedRequest returns the remembered result of a request, or nil.
func (s *Snapshot) AppliedRequest(id string) *raftlogv1.AppliedRequest {
	return get[*raftlogv1.AppliedRequest](s, tableApplied, key(id))
}

// FirstError returns the error for a request whose ID was applied before: that of the first request, or a refusal if their
// fingerprints differ. It returns nil if the first request succeeded.
func FirstError(first *raftlogv1.AppliedRequest, fingerprint []byte) *errs.Error {
	switch before := first.GetFingerprint(); {
	case len(before) > 0 && len(fingerprint) > 0 && !bytes.Equal(before, fingerprint):
		return errs.New(errs.Conflict, "the idempotency key was already used for a different request").WithHint("use a new key for each change")
	case first.GetErrorKind() != "":
		return &errs.Error{Kind: errs.Kind(first.GetErrorKind()), Message: first.GetErrorMessage(), Hint: first.GetErrorHint()}
	}
	return nil
}
