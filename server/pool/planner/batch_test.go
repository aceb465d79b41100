package planner

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// provingMoves returns a state with the given number of ready machines, and one Move action (a status update) for
// each machine. The action records that the machine has passed the checks of ("proven") generation 2 of its pool's spec. Gather merges
// such actions into batches.
func provingMoves(t *testing.T, machines int) (*state.Snapshot, []Action) {
	store := state.New()
	tx := store.Begin()
	var actions []Action
	for i := range machines {
		m := &provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: fmt.Sprint("m-", i)}, Spec: &provisionrv1.MachineSpec{Pool: "web"},
			Status: &provisionrv1.MachineStatus{Phase: ready},
		}
		tx.Put(m)
		set := SetPhase(m, ready, allProven, time.Time{})
		set.ProvenGeneration = 2
		actions = append(actions, Action{Op: Move, Machine: set.GetId(), Phase: set})
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	return store.Read(), actions
}

// Gather batches moves by generation, except a move that also changes warnings (m-1) or whose machine has another action (m-3).
func TestGatherKeepsMovesThatDoMore(t *testing.T) {
	s, actions := provingMoves(t, 5)
	actions[1].Phase.Warnings = []*provisionrv1.Failure{{Subject: "disk/root"}}
	actions[2].Phase.ProvenGeneration = 3
	var got []string
	for _, a := range Gather(s, append(actions, Action{Op: Reboot, Machine: "m-3", Reason: "asked"})) {
		got = append(got, a.String())
	}
	want := []string{
		"record generation 2 of web as proven on 2 machines", "record generation 3 of web as proven on 1 machines",
		"move m-1 to ready: " + allProven, "move m-3 to ready: " + allProven, "reboot m-3: asked",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("actions (-want +got):\n%s", diff)
	}
}

func TestGatherSplitsLargeBatches(t *testing.T) {
	got := Gather(provingMoves(t, state.MaxProvenTogether+1))
	if len(got) != 2 || len(got[0].Machines) != state.MaxProvenTogether || len(got[1].Machines) != 1 || got[0].Key() == got[1].Key() {
		t.Errorf("got %d actions, want a full one and one for the rest, which can run together", len(got))
	}
}
