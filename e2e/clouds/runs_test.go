package clouds

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
)

var (
	runs  = flag.Int("runs", 40, "seeded runs at each vendor (at most 3 without TEST_DEPTH=full)")
	moves = flag.Int("moves", 4, "seeded moves from each vendor (at most 1 without TEST_DEPTH=full)")
	first = flag.Uint64("first", 0, "seed of the first run")
)

// maxLeaderStops bounds how often the servers of one run are killed or deposed at hooks.
const maxLeaderStops = 6

// stuckAfter is the real time after which a run is considered stuck. A run normally takes a few seconds.
const stuckAfter = 5 * time.Minute

// dump prints all goroutines and exits. It is called when virtual time is stuck, for example because a mutex is held during a call.
func dump(cloud string, seed uint64) {
	fmt.Fprintf(os.Stderr, "run %d at %s is stuck\n", seed, cloud)
	_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 2)
	os.Exit(2)
}

// TestRuns takes a pool through its life cycle on each cloud, with random faults chosen by a seed.
func TestRuns(t *testing.T) {
	for _, cloud := range clouds(t) {
		t.Run(cloud.name, func(t *testing.T) {
			runSeeds(t, "runs", *runs, 3, func(t *testing.T, seed uint64, total *runStats) { run(t, seed, cloud.start, total) })
		})
	}
}

// runSeeds calls run for n consecutive seeds, or at most short unless TEST_DEPTH=full, and prints the totals. flag names the flag that
// set n.
func runSeeds(t *testing.T, flag string, n, short int, run func(*testing.T, uint64, *runStats)) {
	if !depth.Full() {
		n = min(n, short)
	}
	ec2Credentials(t)
	total := &runStats{tally: map[string]int{}}
	name, began, failed := t.Name(), time.Now(), 0
	for seed := *first; seed < *first+uint64(n); seed++ {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("again: TEST_DEPTH=full go test ./e2e/clouds -run '%s' -args -first %d -%s 1", name, seed, flag)
				}
			})
			cryptotest.SetGlobalRandom(t, seed)
			watch := time.AfterFunc(stuckAfter, func() { dump(name, seed) })
			defer watch.Stop()
			run(t, seed, total)
		})
		if !ok {
			failed++
		}
	}
	if n >= 500 {
		for _, k := range []kind{launchCall, terminateCall, listCall, changeCall} {
			for _, what := range faultsOf(k) {
				if total.tally[string(k)+" "+string(what)] == 0 {
					t.Errorf("in %d runs, %s was never done to %s", n, what, k)
				}
			}
		}
	}
	for _, what := range slices.Sorted(maps.Keys(total.tally)) {
		t.Logf("%6d %s", total.tally[what], what)
	}
	// tools/fault-runs adds these up.
	fmt.Printf("%s %s %d failed %d leaked %d doubled %d reaped %d seconds %.0f\n",
		strings.ToUpper(flag), path.Base(name), n, failed, total.leaked, total.doubled, total.wronglyTerminated, time.Since(began).Seconds())
}

// count adds what happened in a run.
func (c *runStats) count(f *faultSchedule, l *testCluster) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	for what, n := range f.tally {
		c.tally[what] += n
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	c.tally["terms"] += l.terms
}

// randomFaults returns a configuration that injects a schedule's faults into calls and servers.
func randomFaults(schedule *faultSchedule) faultConfig {
	leaderStops := 0
	return faultConfig{
		decide: func(q apiCall) (fault, *rand.Rand) { return schedule.faultFor(q.kind, q.action) },
		happened: func(q apiCall, what fault) {
			if what != noFault {
				schedule.happened(q.kind, what)
			}
		},
		pause: func() time.Duration {
			r, _ := schedule.next("pause")
			return between(r, 0, 10*time.Second)
		},
		hook: func(l *testCluster, s *reconciletest.Server, point string) {
			r, _ := schedule.next("hook " + point)
			if r.Float64() > 0.04*schedule.rateFactor || !s.Alive() {
				return
			}
			schedule.mu.Lock()
			leaderStops++
			again := leaderStops <= maxLeaderStops
			schedule.mu.Unlock()
			if again {
				l.stopLeader(s, r.IntN(2) == 0)
			}
		},
	}
}

// run creates a pool, grows it, stops one machine, shrinks it and deletes it. Half of the seeds make each change without waiting for
// the previous one to finish.
func run(t *testing.T, seed uint64, start starter, total *runStats) {
	schedule := newFaultSchedule(seed)
	rng := schedule.randFor("life", 0)
	hurried := rng.IntN(2) == 0
	withCluster(t, seed, start, randomFaults(schedule), total, func(l *testCluster) {
		defer total.count(schedule, l)
		l.whenStopped = []string{"start", "replace"}[seed%2]
		waitBeforeNextChange := func(n int) {
			switch {
			case !hurried:
				l.awaitStable(n)
			case rng.IntN(2) == 0:
				l.awaitLaunchCall(time.Minute)
				time.Sleep(between(rng, 0, 5*time.Second))
			default:
				time.Sleep(between(rng, 5*time.Second, 2*time.Minute))
			}
		}
		n := 2 + rng.IntN(2)
		l.applyPool(uint32(n))
		waitBeforeNextChange(n)
		l.applyPool(uint32(n + 1))
		waitBeforeNextChange(n + 1)
		l.killOne(rng)
		// The leader does not notice the stopped machine immediately, so the pool may still look stable.
		time.Sleep(between(rng, 0, 15*time.Second))
		waitBeforeNextChange(n + 1)
		l.applyPool(uint32(n - 1))
		waitBeforeNextChange(n - 1)
		if rng.IntN(4) == 0 {
			// Delete the pool while machines are launching.
			l.applyPool(uint32(n + 2))
			l.awaitLaunchCall(2 * time.Minute)
		} else {
			l.awaitStable(n - 1)
		}
		l.deleteAndCheckLeaks()
	})
}
