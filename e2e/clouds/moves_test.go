package clouds

import (
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// TestMoves moves a pool from each fake cloud to the next and back, while API calls fail and leaders die at random. At least one
// machine must be ready at all times, and nothing may remain in the cloud that the pool has left.
func TestMoves(t *testing.T) {
	all := clouds(t)
	for i, from := range all {
		to := all[(i+1)%len(all)]
		t.Run(from.name, func(t *testing.T) {
			runSeeds(t, "moves", *moves, 1, func(t *testing.T, seed uint64, total *runStats) { move(t, seed+uint64(i), from, to, total) })
		})
	}
}

// move moves a pool to another cloud and back. Half of the seeds reverse the move after a random time instead of waiting for it. Half
// set membersAtOnce, so that replacements wait in standby until the old machine has stopped.
func move(t *testing.T, seed uint64, from, to cloud, total *runStats) {
	const size = 2
	schedule := newFaultSchedule(seed)
	rng := schedule.randFor("life", 0)
	withClusterAt(t, seed, map[string]starter{home: from.start, abroad: to.start}, randomFaults(schedule), total, func(l *testCluster) {
		defer total.count(schedule, l)
		applyWithProvider := func(name string) {
			l.vendor = l.vendors[name]
			l.applyPool(size, func(s *provisionrv1.PoolSpec) {
				s.Provider, s.Rollout = name, &provisionrv1.RolloutPolicy{MembersAtOnce: uint32(seed % 2)}
			})
		}
		requireOneReady := func(s *state.Snapshot) {
			for slot := range s.SlotsOf(pool) {
				if s.Machine(slot.GetHolder()).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
					return
				}
			}
			t.Fatalf("no machine is ready:\n%s", l.Describe())
		}
		awaitMoveComplete := func() {
			l.Until("nothing is left behind", func(s *state.Snapshot) bool {
				requireOneReady(s)
				return s.CurrentRevision(s.Pool(pool)).GetProven() && len(l.remainingResources(l.vendor)) == 0
			})
			l.awaitStable(size)
		}
		applyWithProvider(home)
		l.awaitStable(size)
		applyWithProvider(abroad)
		if rng.IntN(2) == 0 {
			awaitMoveComplete()
		} else {
			reverseAt := time.Now().Add(between(rng, 0, 4*time.Minute))
			l.Until("it is time to turn back", func(s *state.Snapshot) bool { requireOneReady(s); return time.Now().After(reverseAt) })
		}
		applyWithProvider(home)
		awaitMoveComplete()
		l.deleteAndCheckLeaks()
	})
}
