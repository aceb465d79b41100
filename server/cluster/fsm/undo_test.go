package fsm

import (
	"strconv"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// applyHistory creates one generation (a numbered version of the spec) of the pool zk for each word of history. A name is applied as a
// new spec, and a number is an undo to that generation. Each generation is rolled out and verified on all machines ("proven"), unless
// its word ends in "?". For example, on a pool at generation 1, "two bad 2?" proves generations 2 and 3, and then starts generation 4,
// an undo to 2.
func (w *fixture) applyHistory(history string) {
	for word := range strings.FieldsSeq(history) {
		word, unproven := strings.CutSuffix(word, "?")
		c := putTimezone(word, 3)
		if to, err := strconv.ParseUint(word, 10, 64); err == nil {
			c = putTimezone(w.store.Read().Revision("zk", to).GetSpec().GetTimezone(), 3)
			c.GetApplyObjects().Undo = &provisionrv1.Undo{To: to}
		}
		w.mustApply(c)
		if !unproven {
			w.rollOutAndProve()
		}
	}
}

// Safeguard: A second undo does not return to what the first took back.
func TestUndoGoesOnlyBack(t *testing.T) {
	// attempts is enough unfinished changes to exceed the limit of stored revisions.
	attempts := strings.Repeat("x? y? ", maxRevisions)
	for name, c := range map[string]struct {
		history string // It begins with generation 2.
		// The generations to which a user's undo and an automatic rollback return, or 0 for none.
		wantUndo, wantRollback uint64
	}{
		// Repeated undos walk backwards, and never return to "bad". An undo is not itself rolled back automatically.
		"first undo":           {history: "two bad", wantUndo: 2, wantRollback: 2},
		"second undo":          {history: "two bad 2", wantUndo: 1},
		"nothing left to undo": {history: "two bad 2 1"},
		// Until an undo is proven, its target remains the last good generation. After that, the undo itself (4) is.
		"unfinished undo":       {history: "two bad 2?", wantUndo: 2},
		"change during an undo": {history: "two bad 2? new?", wantUndo: 2, wantRollback: 2},
		"change after an undo":  {history: "two bad 2 new?", wantUndo: 4, wantRollback: 4},
		// A spec that was undone is skipped, even where it also occurs earlier.
		"past an earlier undo":    {history: "two bad 2 new 4", wantUndo: 1},
		"the bad spec came twice": {history: "bad two bad 3", wantUndo: 1},
		// A user can deliberately return to a spec that was undone.
		"bad spec applied again": {history: "two bad 2 bad new?", wantUndo: 5, wantRollback: 5},
		"undo to the bad spec":   {history: "two bad 2 3", wantUndo: 2},
		// Pruning old revisions does not change the targets.
		"undo older than the limit":   {history: "two bad 2? " + attempts, wantUndo: 2, wantRollback: 2},
		"target older than the limit": {history: "two bad " + attempts + "3?", wantUndo: 3},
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
