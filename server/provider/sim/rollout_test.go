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
	// changeGoal is in times the least time that the budget allows.
	changeGoal = 1.1
	// restart is how long each machine's service is away.
	restart = 30 * time.Second
)

var changed = flag.Int("changed", 20, "machines that TestRolloutRate changes")

// TestRolloutRate changes a pool of which a tenth may be away, where each machine must interrupt its service.
func TestRolloutRate(t *testing.T) {
	budget := uint32(*changed / 10)
	pool := func(files int) func(*provisionrv1.PoolSpec) {
		return func(spec *provisionrv1.PoolSpec) {
			spec.Safety.MaxUnavailable = &budget
			// Beginning with one alone, which is the default, costs one restart more.
			spec.Rollout = &provisionrv1.RolloutPolicy{Waves: []string{"10%"}}
			spec.Files = make([]*provisionrv1.File, files)
		}
	}
	c, _ := worldOf(t, reconciletest.Config{Restart: restart})
	c.Tick = 500 * time.Millisecond
	var took time.Duration
	reconciletest.Run(t, c, func(ctx context.Context, w *reconciletest.World) {
		w.Start(ctx, nil)
		w.Pool("web", uint32(*changed), pool(1))
		w.Until("all machines are ready", w.Ready("web", *changed))
		w.Until("the first generation is proven", proven)
		w.Check = func(w *reconciletest.World) {
			if away := poolview.Of(w.Read(), w.Read().Pool("web")).Budget.Out; away > int(budget) {
				t.Fatalf("%d machines are away, with a budget of %d", away, budget)
			}
		}
		w.Pool("web", uint32(*changed), pool(2))
		took = w.Until("the change is proven everywhere", proven)
	})
	least := restart * time.Duration((*changed+int(budget)-1)/int(budget))
	fmt.Printf("changing %d machines, %d at a time, took %s of virtual time; the budget allows it in %s\n", *changed, budget, took, least)
	ratio := took.Seconds() / least.Seconds()
	result(fmt.Sprintf("rollout_%d_ratio", *changed), ratio, "x", changeGoal)
	if ratio > changeGoal {
		t.Errorf("the change took %.2f times the least", ratio)
	}
}

// TestMemberLeaves has an ensemble of four shrink: the fourth, or the one that a person names, leaves its work, the others restart without
// it, and then it goes.
func TestMemberLeaves(t *testing.T) {
	votes := func(spec *provisionrv1.PoolSpec) { spec.Rollout = &provisionrv1.RolloutPolicy{MembersAtOnce: 1} }
	t.Run("the highest", func(t *testing.T) {
		leaves(t, votes, func(w *reconciletest.World) { w.Pool("web", 3, votes) }, "web-4", "web-1", "web-2", "web-3")
	})
	t.Run("named", func(t *testing.T) {
		leaves(t, votes, func(w *reconciletest.World) {
			err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMachine{RemoveMachine: &raftlogv1.RemoveMachine{Id: w.Read().Slot("web-2").GetHolder()}}})
			if err != nil {
				t.Fatal(err)
			}
		}, "web-2", "web-1", "web-3", "web-4")
	})
}

func leaves(t *testing.T, votes func(*provisionrv1.PoolSpec), shrink func(*reconciletest.World), leaver string, others ...string) {
	c, _ := worldOf(t, reconciletest.Config{Restart: restart})
	reconciletest.Run(t, c, func(ctx context.Context, w *reconciletest.World) {
		w.Start(ctx, nil)
		w.Pool("web", 4, votes)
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
			t.Error(diff)
		}
	})
}

// proven says that the newest generation of the pool is true on all its machines.
func proven(s *state.Snapshot) bool {
	return s.Revision("web", s.Pool("web").GetMetadata().GetGeneration()).GetProven()
}
