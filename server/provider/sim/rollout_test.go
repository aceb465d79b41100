package sim_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	// changeGoal is the longest acceptable rollout, as a multiple of the minimum time that maxUnavailable allows.
	changeGoal = 1.1
	// restartTime is how long a change makes each machine's service unavailable.
	restartTime = 30 * time.Second
	// leaveTime is how long a machine is out of service before that, while clients still have its address.
	leaveTime = 3 * time.Second
)

var poolSize = flag.Int("changed", 20, "machines that TestRolloutRate changes")

// TestRolloutRate measures, in virtual time, a rollout that restarts the service on every machine while at most a tenth of the machines
// may be unavailable.
func TestRolloutRate(t *testing.T) {
	budget := uint32(*poolSize / 10)
	specWithFiles := func(files int) func(*provisionrv1.PoolSpec) {
		return func(spec *provisionrv1.PoolSpec) {
			spec.Safety.MaxUnavailable = &budget
			// The default first wave of a single machine would add the time of one restart.
			spec.Rollout = &provisionrv1.RolloutPolicy{Waves: []string{"10%"}}
			spec.Files = make([]*provisionrv1.File, files)
		}
	}
	c, _ := withSimProvider(t, reconciletest.Config{Restart: restartTime})
	c.Tick = 500 * time.Millisecond
	var took time.Duration
	reconciletest.Run(t, c, func(ctx context.Context, w *reconciletest.World) {
		w.Start(ctx, nil)
		w.Pool("web", uint32(*poolSize), specWithFiles(1))
		w.Until("all machines are ready", w.Ready("web", *poolSize))
		w.Until("the first generation is proven", proven)
		w.Check = func(w *reconciletest.World) {
			if unavailable := poolview.Of(w.Read(), w.Read().Pool("web")).Budget.Out; unavailable > int(budget) {
				t.Fatalf("%d machines are unavailable, want at most %d", unavailable, budget)
			}
		}
		w.Pool("web", uint32(*poolSize), specWithFiles(2))
		took = w.Until("the change is proven everywhere", proven)
	})
	minimum := (leaveTime + restartTime) * time.Duration((*poolSize+int(budget)-1)/int(budget))
	fmt.Printf("changing %d machines, %d at a time, took %s of virtual time; the budget allows it in %s\n", *poolSize, budget, took, minimum)
	ratio := took.Seconds() / minimum.Seconds()
	printResult(fmt.Sprintf("rollout_%d_ratio", *poolSize), ratio, "x", changeGoal)
	if ratio > changeGoal {
		t.Errorf("the change took %.2f times the minimum, want at most %g", ratio, changeGoal)
	}
}

// TestMemberLeaves shrinks a quorum-based pool from four machines to three. The leaving machine, which is the highest slot or the one
// that an operator names, is drained first. The others then restart one by one without it, and only then is it terminated.
func TestMemberLeaves(t *testing.T) {
	oneMemberAtOnce := func(spec *provisionrv1.PoolSpec) { spec.Rollout = &provisionrv1.RolloutPolicy{MembersAtOnce: 1} }
	t.Run("the highest", func(t *testing.T) {
		checkLeaveOrder(t, oneMemberAtOnce, func(w *reconciletest.World) { w.Pool("web", 3, oneMemberAtOnce) }, "web-4", "web-1", "web-2", "web-3")
	})
	t.Run("named", func(t *testing.T) {
		checkLeaveOrder(t, oneMemberAtOnce, func(w *reconciletest.World) {
			remove := &raftlogv1.RemoveMachine{Id: w.Read().Slot("web-2").GetHolder()}
			err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMachine{RemoveMachine: remove}})
			if err != nil {
				t.Fatal(err)
			}
		}, "web-2", "web-1", "web-3", "web-4")
	})
}

// checkLeaveOrder creates a pool of four, calls shrink, and checks the order of the events. TurnEnded marks the end of a machine's
// restart.
func checkLeaveOrder(t *testing.T, configure func(*provisionrv1.PoolSpec), shrink func(*reconciletest.World), leaver string, others ...string) {
	c, _ := withSimProvider(t, reconciletest.Config{Restart: restartTime})
	reconciletest.Run(t, c, func(ctx context.Context, w *reconciletest.World) {
		w.Start(ctx, nil)
		w.Pool("web", 4, configure)
		w.Until("all machines are ready", w.Ready("web", 4))
		w.Until("the pool is proven", proven)
		var seen []string
		before := w.Read().Version()
		shrink(w)
		w.Until("three are left", w.Ready("web", 3))
		for e := range w.Read().Events(before.GetIndex()) {
			switch e.GetReason() {
			case "MachineDraining", "TurnEnded", "MachineTerminating":
				seen = append(seen, e.GetReason()+" "+e.GetSlot())
			}
		}
		want := []string{"MachineDraining " + leaver, "MachineTerminating " + leaver}
		for i, other := range others {
			want = slices.Insert(want, i+1, "TurnEnded "+other)
		}
		if diff := cmp.Diff(want, seen); diff != "" {
			t.Errorf("events (-want +got):\n%s", diff)
		}
	})
}

// proven reports whether the newest generation of the pool has been proven on all its machines.
func proven(s *state.Snapshot) bool {
	return s.Revision("web", s.Pool("web").GetMetadata().GetGeneration()).GetProven()
}
