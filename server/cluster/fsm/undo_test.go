package fsm

import (
	"strconv"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// applyHistory creates one generation of the pool zk for each word of history. A name is applied as a new spec, and a number is an undo
// to that generation. Each generation is proven unless its word ends in "?". For example, "two bad 2?" applies and proves two specs,
// then starts an undo to generation 2.
func (w *fixture) applyHistory(history string) {
	for word := range strings.FieldsSeq(history) {
		word, unproven := strings.CutSuffix(word, "?")
		c := putTimezone(word, 3)
		if to, err := strconv.ParseUint(word, 10, 64); err == nil {
			c = putTimezone(w.store.Read().Revision("zk", to).GetSpec().GetTimezone(), 3)
			c.GetApplyObjects().Undo = &provisionrv1.Undo{To: to}
		}
		w.must(c)
		if !unproven {
			w.rollOutAndProve()
		}
	}
}

// Safeguard: A second undo does not return to what the first took back.
func TestUndoGoesOnlyBack(t *testing.T) {
	attempts := strings.Repeat("x? y? ", maxRevisions)
	for name, c := range map[string]struct {
		history string // It begins with generation 2.
		// The generations to which a user's undo and an automatic rollback return, or 0 for none.
		wantUndo, wantRollback uint64
	}{
		"the first undo":                 {"two bad", 2, 2},
		"the second":                     {"two bad 2", 1, 0},
		"the third":                      {"two bad 2 1", 0, 0},
		"the first is under way":         {"two bad 2?", 2, 0},
		"a change overtakes it":          {"two bad 2? new?", 2, 2},
		"a change follows it":            {"two bad 2 new?", 4, 4},
		"past an earlier undo":           {"two bad 2 new 4", 1, 0},
		"the bad spec came twice":        {"bad two bad 3", 1, 0},
		"it was applied again":           {"two bad 2 bad new?", 5, 5},
		"it was returned to by number":   {"two bad 2 3", 2, 0},
		"the undo is beyond the bound":   {"two bad 2? " + attempts, 2, 2},
		"its target is beyond the bound": {"two bad " + attempts + "3?", 3, 0},
	} {
		w := newServingPool(t)
		w.finishRollout()
		w.applyHistory(c.history)
		s := w.store.Read()
		undo, rollback := s.UndoTarget(s.Pool("zk")).GetGeneration(), s.RollbackTarget(s.Pool("zk")).GetGeneration()
		if undo != c.wantUndo || rollback != c.wantRollback {
			t.Errorf("%s: an undo goes to %d and a failure to %d, want %d and %d", name, undo, rollback, c.wantUndo, c.wantRollback)
		}
	}
}
