package state

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Once the log of deleted objects has been trimmed, Removals must report that a range which includes trimmed entries is incomplete.
func TestForgottenRemovalsAreReported(t *testing.T) {
	s := New()
	// Each of three log entries deletes MaxRemovals objects. The third overflows the log, which then retains only that entry's
	// removals.
	for index := range uint64(3) {
		tx := s.Begin()
		tx.removed = make([]Removal, MaxRemovals)
		tx.SetVersion(&provisionrv1.Version{Index: index + 1})
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		s.Publish()
	}
	if _, complete := s.Removals(1, s.Read()); complete {
		t.Error("the removals after index 1 are said to be complete")
	}
	if rows, complete := s.Removals(2, s.Read()); !complete || len(rows) != MaxRemovals {
		t.Errorf("after index 2: %d removals, complete: %v; want MaxRemovals, true", len(rows), complete)
	}
}
