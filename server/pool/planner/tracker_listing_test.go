package planner_test

import (
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// Comparing each list of instances incrementally must find the same stopped machines and orphans as comparing it from scratch.
func TestFollowingListsFindsWhatComparingAllMachinesDoes(t *testing.T) {
	f, random := newFleet(t, 4), rand.New(rand.NewPCG(1, 2))
	incremental, fromScratch := planner.NewTracker(nil), planner.NewTracker(nil)
	before := planner.Listing{Instances: map[string]provider.Instance{}}
	for step := range 200 {
		if step%25 == 0 {
			f.scale(2 + random.Uint32N(4))
			f.finish()
		}
		// Each step changes the state of one random instance, whose ID may or may not have a machine record.
		l := planner.Listing{Complete: true, Started: f.now.Add(time.Duration(step) * time.Minute), Instances: maps.Clone(before.Instances)}
		id := state.SlotNamed("m", random.Uint32N(12))
		delete(l.Instances, id)
		if is := []provider.State{provider.Running, provider.Stopped, provider.Gone}[random.IntN(3)]; is != provider.Gone {
			l.Add(provider.Instance{MachineID: id, State: is})
		}
		incremental.ObserveListing(f.Read(), "local", before, l)
		// An empty previous list forces a comparison of all machines.
		fromScratch.ObserveListing(f.Read(), "local", planner.Listing{}, l)
		sameDown := maps.EqualFunc(incremental.Machines, fromScratch.Machines, func(a, b *planner.MachineMemory) bool { return *a == *b })
		if !sameDown || !maps.Equal(incremental.Unexplained, fromScratch.Unexplained) {
			t.Fatalf("step %d: the same machines are down: %t; the orphans are %v, want %v", step, sameDown, incremental.Unexplained, fromScratch.Unexplained)
		}
		before = l
	}
}
