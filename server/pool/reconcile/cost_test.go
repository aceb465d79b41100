package reconcile_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// cost measures the loop's planning work. A machine is counted as planned when the loop reads its desired hash.
type cost struct {
	plans int
	// machines is the set of planned machines, and pools their number in each pool.
	machines map[string]bool
	pools    map[string]int
}

// inMeteredWorld runs f beside two proven pools, web and db. measure returns the cost of a step and of the minute after it.
func inMeteredWorld(t *testing.T, f func(w *world, measure func(step func()) cost)) {
	t.Helper()
	var mu sync.Mutex
	sum := cost{machines: map[string]bool{}, pools: map[string]int{}}
	w := &world{cloud: &providertest.Cloud{Capabilities: provider.Capabilities{ManagedAddresses: true}}}
	meter := func(c *reconcile.Config) {
		c.Audit = nil
		c.DesiredChanges = func(_, _ *state.Snapshot) (map[string]bool, bool) { return nil, true }
		c.Planned = func() {
			mu.Lock()
			defer mu.Unlock()
			sum.plans++
		}
		c.DesiredHash = func(s *state.Snapshot, id string) string {
			mu.Lock()
			defer mu.Unlock()
			if !sum.machines[id] {
				sum.machines[id] = true
				sum.pools[s.Machine(id).GetSpec().GetPool()]++
			}
			return reconciletest.DesiredHash(s, id)
		}
	}
	take := func() (taken cost) {
		mu.Lock()
		defer mu.Unlock()
		taken, sum = sum, cost{machines: map[string]bool{}, pools: map[string]int{}}
		return taken
	}
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": w.cloud.Provider(reconciletest.ClusterID)}, Instances: w.instances, Loop: meter,
	}, func(ctx context.Context, inner *reconciletest.World) {
		w.World = inner
		w.Start(ctx, nil)
		w.Pool("web", 24)
		w.Pool("db", 3)
		w.Until("both are proven", func(s *state.Snapshot) bool { return s.LastProven("web", 0) != nil && s.LastProven("db", 0) != nil })
		time.Sleep(time.Second)
		f(w, func(step func()) cost {
			take()
			step()
			time.Sleep(time.Minute)
			return take()
		})
	})
}

func TestNoPlanWhileNothingChanges(t *testing.T) {
	inMeteredWorld(t, func(_ *world, measure func(func()) cost) {
		if got := measure(func() {}); got.plans != 0 {
			t.Errorf("%d plans in a minute with six lists, want 0", got.plans)
		}
	})
}

func TestReportPlansItsMachineOnly(t *testing.T) {
	inMeteredWorld(t, func(w *world, measure func(func()) cost) {
		got := measure(func() {
			m := w.Read().MachineNamed("web-7")
			report := &raftlogv1.ReportMachine{Id: m.GetMetadata().GetName(), Agent: state.ShallowCopy(m.GetStatus().GetAgent())}
			report.Agent.Converged = false // Its agent reports that it has converged again.
			if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: report}}); err != nil {
				t.Fatal(err)
			}
		})
		if got.plans == 0 || got.plans > 2 || len(got.machines) != 1 {
			t.Errorf("%d plans of %d machines, want 1 or 2 plans of 1", got.plans, len(got.machines))
		}
	})
}

func TestChangeOfOnePoolPlansNoOther(t *testing.T) {
	inMeteredWorld(t, func(w *world, measure func(func()) cost) {
		got := measure(func() { w.Pool("db", 4) })
		if got.pools["db"] != 4 || got.pools["web"] != 0 {
			t.Errorf("machines were planned in %v, want 4 of db only", got.pools)
		}
	})
}

// web-25 never boots, so the rollout of web stays unfinished. A change to db must still not cause web's machines to be planned again.
func TestRolloutPlansOnlyTheMachinesThatItWaitsFor(t *testing.T) {
	inMeteredWorld(t, func(w *world, measure func(func()) cost) {
		measure(func() {
			w.Break(func(slot string) bool { return slot == "web-25" })
			w.Pool("web", 25)
		})
		if got := measure(func() { w.Pool("db", 4) }); got.pools["web"] != 0 || w.Read().LastProven("web", 0).GetGeneration() != 1 {
			t.Errorf("machines were planned in %v, want none of web while it waits for one to boot", got.pools)
		}
	})
}

func TestSilentMachinePlansOnlyItselfAndItsPeers(t *testing.T) {
	inMeteredWorld(t, func(w *world, measure func(func()) cost) {
		got := measure(func() { w.Break(func(slot string) bool { return slot == "web-7" }) })
		if phase := w.Read().MachineNamed("web-7").GetStatus().GetPhase(); phase != provisionrv1.Phase_PHASE_UNREACHABLE {
			t.Errorf("web-7 is %s, want unreachable", state.PhaseName(phase))
		}
		if len(got.machines) > 5 {
			t.Errorf("%d machines were planned, want the silent one and the four that it proves", len(got.machines))
		}
	})
}
