package planner_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

// While a new leader waits for 50 agents to reconnect, it plans only the slots that each reconnection affects.
func TestAgentsThatBackOffAreNotPlannedAgain(t *testing.T) {
	view, _ := largeFleetView(t, 1, 50, func(*provisionrv1.Machine) {})
	tracker := planner.NewTracker(func(_, _ *state.Snapshot) (map[string]bool, bool) { return nil, false })
	tracker.EnsuredNetworks, tracker.Audit = view.EnsuredNetworks, func(difference string) { t.Error(difference) }
	now := epoch
	// plan connects the given number of agents and plans. complete says whether all servers have reported their connections.
	plan := func(agents int, complete bool) planner.Outcome {
		connected := map[string]bool{}
		for i := range agents {
			connected[fmt.Sprintf("m-p0-%d", i+1)] = true
		}
		tracker.ObserveSessions(connected, complete)
		now = now.Add(time.Second)
		return tracker.Plan(view, now)
	}
	plan(0, false)
	plan(3, true)
	if got := plan(4, true).Slots; got != 5 {
		t.Errorf("one return planned %d slots, want its own and the 4 that it proves", got)
	}
	if plan(3, true); !tracker.Presence["m-p0-4"].BacksOff {
		t.Error("an agent that leaves while most are away gets no time to back off")
	}
	now = now.Add(time.Hour)
	if got := len(plan(3, true).Actions); got < 47 {
		t.Errorf("%d actions, want one for each of the 47 that stayed away", got)
	}
}

// The incremental planner skips an idle pool. The pool's cache must still release the previous snapshot of the state, or it would leak
// memory.
func TestPoolAtRestKeepsNoOldSnapshot(t *testing.T) {
	view, store := largeFleetView(t, 1, 5, func(*provisionrv1.Machine) {})
	tx := store.Begin()
	tx.Put(&provisionrv1.Revision{Pool: "p0", Generation: 1, Spec: view.Snapshot.Pool("p0").GetSpec(), Proven: true})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	tracker := planner.NewTracker(func(_, _ *state.Snapshot) (map[string]bool, bool) { return nil, false })
	tracker.EnsuredNetworks = view.EnsuredNetworks
	tracker.ObserveSessions(map[string]bool{"m-p0-1": true, "m-p0-2": true, "m-p0-3": true, "m-p0-4": true, "m-p0-5": true}, true)
	plan := func() planner.Outcome {
		store.Publish()
		view.Snapshot = store.Read()
		return tracker.Plan(view, epoch)
	}
	plan()
	old := weak.Make(view.Snapshot)
	if out := plan(); out.Pools > 0 {
		t.Fatalf("the pool is not at rest: %+v", out)
	}
	if runtime.GC(); old.Value() != nil {
		t.Error("the snapshot of the pool's last plan is still in memory")
	}
	runtime.KeepAlive(tracker)
}

// A new machine becomes ready only when a peer has probed it, and in a large pool only the four preceding machines do so. With web-21
// to web-24 dead, a new web-1 would never become ready and would block all other repairs. web-21 must therefore be replaced first.
func TestRepairBeginsWhereAPeerCanProveIt(t *testing.T) {
	s := newScene(24, func(p *provisionrv1.Pool) { p.Spec.Safety.MaxUnavailable = new(uint32(1)) })
	for index := uint32(2); index <= 20; index++ {
		s.machine(index, provisionrv1.Phase_PHASE_READY, nil)
	}
	for _, index := range []uint32{1, 21, 22, 23, 24} {
		s.machine(index, provisionrv1.Phase_PHASE_UNREACHABLE, onSpot).silent(index, epoch).down(index)
	}
	now := epoch.Add(2 * time.Hour)
	got := strings.Join(s.editListing(func(l *planner.Listing) { l.Started = now }).plan(t, now), "\n")
	if !strings.Contains(got, "m-web-21 to terminating") || strings.Contains(got, "m-web-1 to terminating") {
		t.Errorf("want web-21 replaced before web-1, which only dead machines would probe:\n%s", got)
	}
}
