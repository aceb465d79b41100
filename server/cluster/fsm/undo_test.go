package fsm

import (
	"strconv"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// live gives the pool zk a generation for each word: a name is applied, and a number is gone back to. All are proven but those with "?".
func (w *world) live(history string) {
	for word := range strings.FieldsSeq(history) {
		word, unproven := strings.CutSuffix(word, "?")
		c := zoned(word, 3)
		if to, err := strconv.ParseUint(word, 10, 64); err == nil {
			c = zoned(w.store.Read().Revision("zk", to).GetSpec().GetTimezone(), 3)
			c.GetApplyObjects().Undo = &provisionrv1.Undo{To: to}
		}
		w.must(c)
		if !unproven {
			w.prove()
		}
	}
}

// Safeguard: A second undo does not return to what the first took back.
func TestUndoGoesOnlyBack(t *testing.T) {
	attempts := strings.Repeat("x? y? ", maxRevisions)
	for name, c := range map[string]struct {
		history         string // It begins with generation 2.
		asked, byItself uint64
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
		w := serve(t)
		w.done()
		w.live(c.history)
		s := w.store.Read()
		asked, byItself := s.UndoTarget(s.Pool("zk")).GetGeneration(), s.RollbackTarget(s.Pool("zk")).GetGeneration()
		if asked != c.asked || byItself != c.byItself {
			t.Errorf("%s: an undo goes to %d and a failure to %d, want %d and %d", name, asked, byItself, c.asked, c.byItself)
		}
	}
}
