package clouds

import (
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// TestMoves has pools move from each vendor to the next and back, through the trouble of [TestRuns].
func TestMoves(t *testing.T) {
	all := clouds(t)
	for i, from := range all {
		to := all[(i+1)%len(all)]
		t.Run(from.name, func(t *testing.T) {
			seeded(t, "moves", *moves, 1, func(t *testing.T, seed uint64, total *census) { move(t, seed+uint64(i), from, to, total) })
		})
	}
}

// move is the life of a pool that goes abroad and comes home. One seed in two turns back before it has arrived, and one in two has replacements
// that stand by.
func move(t *testing.T, seed uint64, from, to cloud, total *census) {
	const size = 2
	fate := newFate(seed)
	dice := fate.dice("life", 0)
	liveAt(t, seed, map[string]starter{home: from.start, abroad: to.start}, troubleOf(fate), total, func(l *life) {
		defer total.count(fate, l)
		goTo := func(name string) {
			l.vendor = l.vendors[name]
			l.size(size, func(s *provisionrv1.PoolSpec) {
				s.Provider, s.Rollout = name, &provisionrv1.RolloutPolicy{MembersAtOnce: uint32(seed % 2)}
			})
		}
		inBudget := func(s *state.Snapshot) {
			for slot := range s.SlotsOf(pool) {
				if s.Machine(slot.GetHolder()).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
					return
				}
			}
			t.Fatalf("no machine is ready:\n%s", l.Describe())
		}
		arrive := func() {
			l.Until("nothing is left behind", func(s *state.Snapshot) bool {
				inBudget(s)
				return s.CurrentRevision(s.Pool(pool)).GetProven() && len(l.remains(l.vendor)) == 0
			})
			l.rests(size)
		}
		goTo(home)
		l.rests(size)
		goTo(abroad)
		if dice.IntN(2) == 0 {
			arrive()
		} else {
			turn := time.Now().Add(between(dice, 0, 4*time.Minute))
			l.Until("it is time to turn back", func(s *state.Snapshot) bool { inBudget(s); return time.Now().After(turn) })
		}
		goTo(home)
		arrive()
		l.ends()
	})
}
