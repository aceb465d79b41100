package planner_test

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// BenchmarkPlan plans ten pools of 1,000 machines: all of them ready, all on their way, all failed, and all in a pool that
// has just been changed.
func BenchmarkPlan(b *testing.B) {
	for name, change := range map[string]func(*provisionrv1.Machine){
		"ready":      func(*provisionrv1.Machine) {},
		"converging": func(m *provisionrv1.Machine) { m.Status.Phase = provisionrv1.Phase_PHASE_CONVERGING },
		"launching":  func(m *provisionrv1.Machine) { m.Status.Phase = provisionrv1.Phase_PHASE_LAUNCHING },
		"failed": func(m *provisionrv1.Machine) {
			m.Status.Phase, m.Status.Evidence = provisionrv1.Phase_PHASE_FAILED, &provisionrv1.BootEvidence{}
		},
		"changed": func(m *provisionrv1.Machine) { m.Spec.PoolGeneration = 0 },
	} {
		b.Run(name, func(b *testing.B) {
			view, _ := largeFleetView(b, 10, 1000, change)
			now := epoch.Add(time.Hour)
			for b.Loop() {
				planner.Plan(view, now)
			}
		})
	}
}

// BenchmarkTracker measures an incremental plan of 10,000 machines after one write that may have changed any desired state. The write
// is to one machine ("machine"), to the last machine that a rollout waits for ("rollout"), or to the pool ("pool").
func BenchmarkTracker(b *testing.B) {
	for _, name := range []string{"machine", "rollout", "pool"} {
		b.Run(name, func(b *testing.B) {
			view, store := largeFleetView(b, 1, 10000, func(m *provisionrv1.Machine) { m.Status.Agent.Converged = m.Spec.Index != 1 })
			put := func(row any) {
				tx := store.Begin()
				tx.Put(row)
				if err := tx.Commit(); err != nil {
					b.Fatal(err)
				}
				store.Publish()
				view.Snapshot = store.Read()
			}
			put(&provisionrv1.Revision{Pool: "p0", Generation: 1, Spec: view.Snapshot.Pool("p0").GetSpec(), Proven: name != "rollout"})
			tracker := planner.NewTracker(func(_, _ *state.Snapshot) (map[string]bool, bool) { return nil, true })
			connected := map[string]bool{}
			for id := range view.Presence {
				connected[id] = true
			}
			tracker.EnsuredNetworks = view.EnsuredNetworks
			tracker.ObserveSessions(connected, true)
			tracker.Plan(view, epoch)
			var written any = view.Snapshot.Machine("m-p0-1")
			if name == "pool" {
				written = view.Snapshot.Pool("p0")
			}
			for b.Loop() {
				put(written)
				if actions := tracker.Plan(view, epoch).Actions; len(actions) > 0 {
					b.Fatalf("got %v, want no action", actions[0])
				}
			}
		})
	}
}

// largeFleetView returns a view of pools of ready machines, each with its own proofs and those of four peers. change edits each machine.
func largeFleetView(t testing.TB, pools int, size uint32, change func(*provisionrv1.Machine)) (planner.View, *state.Store) {
	t.Helper()
	store := state.New()
	tx := store.Begin()
	tx.PutCluster(&provisionrv1.Cluster{Id: "c", FeatureLevel: version.Current.Level})
	tx.Put(&provisionrv1.Network{Metadata: &provisionrv1.Metadata{Name: "local", Generation: 1}, Spec: &provisionrv1.NetworkSpec{Cidr: "10.0.0.0/8", Provider: "local"}})
	view := planner.View{
		Memory: ensuredLocal(), DesiredHash: func(string) string { return "h" },
	}
	listing := planner.Listing{Complete: true, Started: epoch, Instances: map[string]provider.Instance{}}
	for p := range pools {
		pool := fmt.Sprintf("p%d", p)
		tx.Put(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: pool, Generation: 1}, Spec: &provisionrv1.PoolSpec{
			Size: size, Os: debian, Hardware: &provisionrv1.Hardware{Types: []string{"small"}}, Placement: &provisionrv1.Placement{Zones: []string{"a"}},
		}})
		for i := range size {
			slot := fmt.Sprintf("%s-%d", pool, i+1)
			id := "m-" + slot
			m := &provisionrv1.Machine{
				Metadata: &provisionrv1.Metadata{Name: id},
				Spec: &provisionrv1.MachineSpec{Pool: pool, Slot: slot, Index: i + 1, Provider: "local", Network: "local", PoolGeneration: 1,
					Os: debian, Hardware: &provisionrv1.Hardware{Types: []string{"small"}}, Placement: &provisionrv1.Placement{Zones: []string{"a"}}},
				Status: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY, Since: timestamppb.New(epoch), SessionSeen: true,
					Deadline: timestamppb.New(epoch.Add(2 * time.Hour)), ProviderId: "i-" + slot, Attempt: 1, ProvenGeneration: 1,
					Agent: &provisionrv1.AgentStatus{
						Converged: true, DesiredHash: "h", ProvenHash: new("h"), TakesTurns: true, Level: version.Current.Level,
					}},
			}
			change(m)
			tx.Put(m)
			tx.Put(&provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: slot}, Pool: pool, Index: i + 1, Holder: id})
			for a := range 11 {
				tx.Put(&provisionrv1.Proof{Machine: id, Observer: id, Assumption: fmt.Sprintf("a%d", a), State: provisionrv1.ProofState_PROOF_STATE_PROVEN})
			}
			for peer := range uint32(4) {
				observer := fmt.Sprintf("m-%s-%d", pool, (i+size-peer-1)%size+1)
				tx.Put(&provisionrv1.Proof{Machine: id, Observer: observer, Assumption: "peer.dns", State: provisionrv1.ProofState_PROOF_STATE_PROVEN})
			}
			view.Presence[id] = planner.Presence{Connected: true}
			listing.Instances[id] = provider.Instance{MachineID: id, ProviderID: "i-" + slot, State: provider.Running}
		}
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	view.Snapshot, view.Listings = store.Read(), map[string]planner.Listing{"local": listing}
	return view, store
}
