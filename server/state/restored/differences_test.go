package restored

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A person may have called a deletion off after the snapshot was taken, so the restored cluster must not resume by itself.
func TestPendingDeletionIsADifference(t *testing.T) {
	for name, change := range map[string]func(*provisionrv1.Pool, *provisionrv1.Machine){
		"a shrink":          func(p *provisionrv1.Pool, _ *provisionrv1.Machine) { p.Spec.Size = 0 },
		"a deleted pool":    func(p *provisionrv1.Pool, _ *provisionrv1.Machine) { p.Metadata.Deleted = timestamppb.Now() },
		"a deleted machine": func(_ *provisionrv1.Pool, m *provisionrv1.Machine) { m.Metadata.Deleted = timestamppb.Now() },
		"a draining machine": func(_ *provisionrv1.Pool, m *provisionrv1.Machine) {
			m.Status.Phase = provisionrv1.Phase_PHASE_DRAINING
		},
	} {
		pool := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "db", Generation: 1}, Spec: &provisionrv1.PoolSpec{Size: 1}}
		m := &provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: "m-1"},
			Spec:     &provisionrv1.MachineSpec{Pool: "db", Slot: "db-1", Index: 1},
			Status:   &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY, ProvenGeneration: 1},
		}
		change(pool, m)
		tx := state.New().Begin()
		tx.PutCluster(&provisionrv1.Cluster{Recovery: &provisionrv1.Recovery{}, LastRestore: &provisionrv1.LastRestore{Id: 1}})
		tx.Put(pool)
		tx.Put(m)
		tx.Put(&provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: "db-1"}, Pool: "db", Index: 1, Holder: "m-1"})
		if got, _ := Differences(&tx.Snapshot); len(got) != 1 || got[0].Message != "it is due to be deleted" || !got[0].Loss {
			t.Errorf("%s: got %v, want the loss of db-1", name, got)
		}
	}
}

// The disks of a pool that was deleted before the snapshot must not keep the cluster from resuming.
func TestDeletedPoolMayHaveMovedOnlyIfItRanInTheSnapshot(t *testing.T) {
	const restoredAt = 5
	for goneAt, want := range map[int32]int{restoredAt - 1: 0, restoredAt + 1: 1} {
		tx := state.New().Begin()
		tx.PutCluster(&provisionrv1.Cluster{Recovery: &provisionrv1.Recovery{}, LastRestore: &provisionrv1.LastRestore{Id: restoredAt}})
		tx.Put(&provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: "east"}})
		tx.Put(&provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: "west"}})
		tx.Put(&raftlogv1.DiskHome{Slot: "db-1", Provider: "east"})
		tx.Put(&provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: "m-1"},
			Spec:     &provisionrv1.MachineSpec{Pool: "db", Slot: "db-1", Index: 1},
			Status:   &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_GONE, Since: &timestamppb.Timestamp{Nanos: goneAt}},
		})
		if got := unconfirmedMoves(&tx.Snapshot); len(got) != want {
			t.Errorf("gone at %d: got %v, want %d differences", goneAt, got, want)
		}
	}
}
