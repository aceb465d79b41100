//go:build simulation

package simulation

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider/sim"
)

var (
	seed     = flag.Uint64("seed", 1, "seed of the run")
	keepLog  = flag.Bool("log", false, "keep the log of a run that passes")
	storms   = flag.Int("storms", 4, "storms in the run")
	poolSize = flag.Int("machines", 12, "largest size of the busy pool")
	rest     = flag.Duration("rest", 0, "time without faults or changes after each storm")
)

const (
	stormLength     = 10 * time.Minute
	faultsPerStorm  = 25
	changesPerStorm = 12
	tasksPerStorm   = 3
	// longestFault exceeds the time after which a destroyed machine is replaced.
	longestFault = 12 * time.Minute
	// patience is how long convergence may take after the last repair.
	patience = 90 * time.Minute
)

// simulation is the state of one simulation run. It needs no lock, because the patched runtime runs one goroutine at a time, without
// preemption.
type simulation struct {
	t       *testing.T
	log     *slog.Logger
	net     *network
	clouds  map[string]*sim.Cloud
	members []*member
	pools   map[string]*pool
	// requests counts the operator's API requests, to give each a unique ID.
	requests   int
	diskFaults map[*diskFault]bool
	machines   map[string]*machine
	counts     map[string]int
	// history has the events that any server has applied, by their position in the log.
	history map[[2]uint64]*provisionrv1.Event
}

// TestSimulation alternates storms, periods of random faults and changes, with waiting for convergence. It runs only one seed, because
// a second run in the same process would depend on the first through caches and lazy initialization.
func TestSimulation(t *testing.T) {
	cryptotest.SetGlobalRandom(t, *seed)
	defer allowAbandonedFutures()
	synctest.Test(t, func(t *testing.T) {
		seedRuntime(t, *seed)
		began, w := time.Now(), newSimulation(t, *seed)
		defer func() {
			fmt.Printf("seed %d: %.2f hours, trace %016x, %d messages, %v\n", *seed, time.Since(began).Hours(), w.net.trace, w.net.messages, w.counts)
		}()
		go w.collectGarbage()
		w.startCluster()
		w.apply("the infrastructure", infrastructure)
		w.applyPool(busyPool)
		w.applyPool(steadyPool)
		w.applyPool(quorumPool)
		w.awaitConvergence()
		for i := range uint64(*storms) {
			w.storm(rand.New(rand.NewPCG(*seed, i)))
			w.awaitConvergence()
			if *rest > 0 {
				time.Sleep(*rest)
				w.awaitConvergence()
			}
		}
	})
}

// allowAbandonedFutures suppresses synctest's panic about goroutines that remain after the run, because Raft never completes some
// requests that are in flight at its shutdown. A deadlock during the run panics with a different message.
func allowAbandonedFutures() {
	if r := recover(); r != nil && !strings.Contains(fmt.Sprint(r), "main bubble goroutine has exited") {
		panic(r)
	}
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	log, err := os.CreateTemp("", fmt.Sprintf("simulation-%d-*.log", seed))
	w := &simulation{
		t: t, log: slog.New(slog.NewTextHandler(log, nil)), machines: map[string]*machine{}, counts: map[string]int{},
		diskFaults: map[*diskFault]bool{}, history: map[[2]uint64]*provisionrv1.Event{},
		net: &network{random: rand.New(rand.NewPCG(seed, 0)), listeners: map[string]*listener{}, faults: map[*linkFault]bool{}},
		pools: map[string]*pool{
			busyPool:   {size: *poolSize, budget: max(2, *poolSize/10), interrupted: map[*machine]int{}},
			steadyPool: {size: 3, budget: 1, interrupted: map[*machine]int{}},
			quorumPool: {size: 3, budget: 1, interrupted: map[*machine]int{}, extraSpec: quorumSpec},
		},
	}
	w.check(err)
	simulatedSync = w.sync
	w.clouds = map[string]*sim.Cloud{}
	for _, name := range providers {
		w.clouds[name] = &sim.Cloud{
			Seed: seed, Latency: time.Second, Lag: 2 * time.Second, BootTime: 20 * time.Second, Limits: sim.EC2Limits(), Capabilities: sim.Capabilities(nil),
			Boot: func(ctx context.Context, instance sim.Machine) error { return w.boot(ctx, w.clouds[name], instance) },
		}
	}
	t.TempDir() // The directories are removed after the cleanup below.
	t.Cleanup(func() {
		w.shutDown()
		if t.Failed() || *keepLog {
			w.logEvents()
			t.Log("the logs and events are in", log.Name())
		} else {
			w.check(os.Remove(log.Name()))
		}
		w.check(log.Close())
	})
	return w
}

func (w *simulation) shutDown() {
	for _, name := range providers {
		w.clouds[name].Close()
	}
	for _, m := range w.members {
		if m.stop(); m.api != nil {
			m.api.Close()
		}
	}
	// Time stops when the test returns, so timeouts have to expire now.
	time.Sleep(10 * time.Minute)
}

func (w *simulation) logEvents() {
	for e := range w.state().Events(0) {
		record := slog.NewRecord(e.GetTime().AsTime(), slog.LevelInfo, "event", 0)
		record.Add("reason", e.GetReason(), "slot", e.GetSlot(), "text", e.GetMessage())
		w.check(w.log.Handler().Handle(context.Background(), record))
	}
}

// storm injects overlapping faults while the operators make changes. It returns when all are repaired and acknowledged.
func (w *simulation) storm(random *rand.Rand) {
	type step struct {
		at time.Duration
		do func()
	}
	var steps []step
	for range faultsPerStorm {
		f, victim, own := faults[random.IntN(len(faults))], w.members[random.IntN(len(w.members))], rand.New(rand.NewPCG(random.Uint64(), 0))
		begin, length, repair := upTo(random, stormLength), upTo(random, longestFault>>random.IntN(9)), nothing
		steps = append(steps, step{begin, func() {
			w.log.Info("fault", "kind", f.name, "server", victim.config.Name, "for", length)
			w.counts["faults"]++
			repair = f.inject(victim, own)
		}}, step{begin + length, func() { repair() }})
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })

	operators := 0
	operate := func(times time.Duration, do func(*rand.Rand)) {
		operators++
		go func() {
			for range times {
				time.Sleep(upTo(random, 2*stormLength/times))
				do(random)
			}
			operators--
		}()
	}
	operate(changesPerStorm, w.change)
	operate(tasksPerStorm, w.maintain)
	began := time.Now()
	for _, s := range steps {
		time.Sleep(time.Until(began.Add(s.at)))
		s.do()
	}
	for ; operators > 0; time.Sleep(20 * time.Second) {
		w.startServers()
	}
}

// awaitConvergence waits for convergence, and ends the run if any invariant was violated.
func (w *simulation) awaitConvergence() {
	w.log.Info("calm")
	for deadline := time.Now().Add(patience); !w.t.Failed(); w.unblockAsOperator() {
		w.startServers() // One may have been about to exit when its disk was repaired.
		time.Sleep(20 * time.Second)
		if err := w.converged(); err == nil && !w.t.Failed() {
			return
		} else if time.Now().After(deadline) {
			w.violation("no convergence within %s: %v", patience, err)
		}
	}
	w.t.FailNow()
}

// violation fails the run from any goroutine.
func (w *simulation) violation(format string, args ...any) {
	w.t.Errorf("%s: %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (w *simulation) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func upTo(random *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(most)))
}

// sleep reports whether the time passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
