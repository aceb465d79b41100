package state

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// Bounds of history: the oldest rows above them are dropped.
const (
	// MaxEvents is how many events are kept.
	MaxEvents = 10000
	// MaxApplied is how many request ids are remembered.
	MaxApplied = 65536
)

// history holds the rows that nearly every request adds, oldest first. They are appended and dropped, so the snapshots of a store
// share one array, of which each sees its own part.
type history struct {
	events  []*provisionrv1.Event
	applied []*raftlogv1.AppliedRequest
}

// fork returns the same rows for a second writer, whose first append copies them.
func (h history) fork() history { return history{slices.Clip(h.events), slices.Clip(h.applied)} }

// AddEvent appends an event, whose version is set so that it is unique and ordered: Sub counts the events of one log index.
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

// UpdateEvent replaces the newest event that update returns another for. It looks no further once update reports stop, and reports
// whether it replaced one. The event keeps its place and version, so those who follow events do not get it again.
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

// Events yields the events after a log index, oldest first. After 0 yields all; any other index is one of the present
// incarnation.
func (s *Snapshot) Events(after uint64) iter.Seq[*provisionrv1.Event] {
	if after == 0 {
		return slices.Values(s.meta.events)
	}
	start, _ := slices.BinarySearchFunc(s.meta.events, s.Version().GetIncarnation(), func(e *provisionrv1.Event, incarnation uint64) int {
		v := e.GetVersion()
		return cmp.Or(cmp.Compare(v.GetIncarnation(), incarnation), cmp.Compare(v.GetIndex(), after), -1)
	})
	return slices.Values(s.meta.events[start:])
}

// SubjectOf returns the resource of an agent's event, or the workflow whose failure an event ends, as KIND/NAME.
func SubjectOf(e *provisionrv1.Event) string {
	if subject := cmp.Or(e.GetSubject(), e.GetFailure().GetSubject()); subject != "" {
		return subject
	}
	// What was recorded below LevelSubjects has it only in its first words.
	first, rest, _ := strings.Cut(e.GetMessage(), " ")
	if e.GetReason() == Recovered || e.GetReason() == Acknowledged {
		name, _, _ := strings.Cut(rest, " ")
		return "workflow/" + name
	}
	return first
}

// RememberRequest keeps the result of a request whose ID is not known yet.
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
