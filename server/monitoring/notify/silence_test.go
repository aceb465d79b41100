package notify

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A Notifier tracks silent machines (those whose agents are unreachable) incrementally. After each batch of random writes, its set must
// equal the set that a new Notifier computes from scratch.
func TestFollowedSilenceEqualsThatOfANewLeader(t *testing.T) {
	random, store, n := rand.New(rand.NewPCG(1, 0)), state.New(), New(Config{})
	phases := []provisionrv1.Phase{provisionrv1.Phase_PHASE_READY, provisionrv1.Phase_PHASE_UNREACHABLE}
	for step := range 200 {
		tx := store.Begin()
		for range random.IntN(4) {
			id := fmt.Sprint("m-", random.IntN(8))
			if m := tx.Machine(id); m != nil && random.IntN(4) == 0 {
				tx.Delete(m)
				continue
			}
			tx.Put(&provisionrv1.Machine{
				Metadata: &provisionrv1.Metadata{Name: id}, Spec: &provisionrv1.MachineSpec{Pool: "web"},
				Status: &provisionrv1.MachineStatus{Phase: phases[random.IntN(2)], Failure: &provisionrv1.Failure{}},
			})
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		if got, want := n.silentMachines(store.Read()), New(Config{}).silentMachines(store.Read()); !maps.EqualFunc(got, want, slices.Equal) {
			t.Fatalf("step %d: got %v, want %v", step, got, want)
		}
	}
}
