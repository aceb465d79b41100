package reconcile_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// withLimitedLaunches runs f with the given launch latency and number of concurrent launches. It returns how many plans the loop made.
func withLimitedLaunches(t *testing.T, launch time.Duration, concurrency int, f func(ctx context.Context, w *world)) int64 {
	t.Helper()
	var plans atomic.Int64
	w := &world{cloud: &providertest.Cloud{LaunchLatency: launch, Capabilities: provider.Capabilities{ManagedAddresses: true}}}
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": w.cloud.Provider(reconciletest.ClusterID)}, Instances: w.instances,
		Loop: func(c *reconcile.Config) { c.Concurrency, c.Planned = concurrency, func() { plans.Add(1) } },
	}, func(ctx context.Context, inner *reconciletest.World) {
		w.World = inner
		f(ctx, w)
	})
	return plans.Load()
}

// Launches that exceed the concurrency limit are queued, and start without a new plan. The number of plans needed to fill a pool must
// therefore stay under a fixed goal, whatever the pool's size.
func TestPlansDoNotGrowWithThePool(t *testing.T) {
	const goal = 45
	sizes, concurrency := []int{100, 1000}, 16
	if !depth.Full() {
		sizes, concurrency = []int{100}, 2
	}
	for _, size := range sizes {
		plans := withLimitedLaunches(t, 5*time.Millisecond, concurrency, func(ctx context.Context, w *world) {
			w.Start(ctx, nil)
			w.Pool("web", uint32(size))
			w.Until("the pool is full", w.Ready("web", size))
			w.Pool("web", uint32(size+1))
			w.Until("all have proven the new size", func(s *state.Snapshot) bool { return s.LastProven("web", 0).GetGeneration() == 2 })
		})
		verdict := "ok"
		if plans > goal {
			verdict = "short"
			t.Fail()
		}
		t.Logf("RESULT plans-to-fill-and-grow-%d %d plans goal %d %s", size, plans, goal, verdict)
	}
}

// A machine's boot deadline runs from the moment it enters the launching phase. So with one launch call at a time, at most four
// machines may be in that phase.
func TestFewMachinesWaitForTheirLaunch(t *testing.T) {
	withLimitedLaunches(t, 300*time.Millisecond, 1, func(ctx context.Context, w *world) {
		w.Start(ctx, func(_ *reconciletest.Server, point string) {
			waiting := 0
			for _, m := range w.Machines("web") {
				if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_LAUNCHING {
					waiting++
				}
			}
			if waiting > 4 {
				t.Errorf("%d machines are launching at %s, want 4 at most", waiting, point)
			}
		})
		w.Pool("web", 12)
		w.Until("the pool is full", w.Ready("web", 12))
	})
}

// Safeguard: A queued launch is dropped if its machine or pool is deleted, or the pool shrinks.
func TestQueuedLaunchesEndWithTheirReason(t *testing.T) {
	for name, cancel := range map[string]func(*world){
		"pool deleted": func(w *world) { w.Remove("pools", "web") },
		"pool shrunk":  func(w *world) { w.Pool("web", 0) },
		"machines deleted": func(w *world) {
			for n := range 8 {
				w.Remove("machines", fmt.Sprint("web-", n+1))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLimitedLaunches(t, 100*time.Millisecond, 1, func(ctx context.Context, w *world) {
				w.Start(ctx, nil)
				w.Pool("web", 8)
				time.Sleep(80 * time.Millisecond) // The first launch is under way, and the others are queued.
				machines := w.Machines("web")
				cancel(w)
				time.Sleep(2 * time.Second)
				launched := 0
				for _, m := range machines {
					launched += w.cloud.Launched(m.GetMetadata().GetName())
				}
				if len(machines) != 8 || launched != 1 {
					t.Errorf("%d of %d machines were launched, want 1 of 8", launched, len(machines))
				}
			})
		})
	}
}
