package replace

import (
	"fmt"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// YAML fragments of a pool's spec. A kept disk outlives its machine.
const (
	east, west  = "provider: east, ", "provider: west, "
	oneKept     = "hardware: {disks: [{sizeGib: 10, keep: true}]}, "
	dataOnDisk1 = "filesystems: [{path: /data, disk: 1}], "
	dataOnDisk2 = "hardware: {disks: [{sizeGib: 5}, {sizeGib: 10, keep: true}]}, filesystems: [{path: /data, disk: 2}], "
)

func pool(t *testing.T, generation uint64, fields string) *provisionrv1.Pool {
	t.Helper()
	const manifest = `{apiVersion: provisionr/v1, kind: Pool, metadata: {name: db}, spec: {%s size: 1, os: {distribution: debian, release: "12"}}}`
	objects, err := spec.Parse("db.yaml", fmt.Appendf(nil, manifest, fields))
	if err != nil {
		t.Fatal(err)
	}
	objects[0].GetPool().Metadata.Generation = generation
	return objects[0].GetPool()
}

// decideAfterChange returns the decision for slot db-1 after its pool's spec changes to fields. The slot has served at provider east
// with /data on kept disk 1. If editDisks is not nil, the machine is gone and only the record of its disks remains, which editDisks may
// modify.
func decideAfterChange(t *testing.T, fields string, editDisks func(*raftlogv1.DiskHome)) Decision {
	t.Helper()
	oldPool, newPool, tx := pool(t, 1, east+oneKept+dataOnDisk1), pool(t, 2, fields), state.New().Begin()
	tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: uint32(replay.DiskContentsUnknown)})
	tx.Put(&provisionrv1.Provider{
		Metadata: &provisionrv1.Metadata{Name: "east"},
		Spec:     &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Sim{Sim: &provisionrv1.SimProvider{}}},
	})
	tx.Put(newPool)
	tx.Put(&provisionrv1.Revision{Pool: "db", Generation: 1, Spec: oldPool.GetSpec()})
	m := &provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: "m-1"}, Spec: Decide(&tx.Snapshot, Slot{Pool: oldPool, Index: 1}).To,
		Status: &provisionrv1.MachineStatus{ProvenGeneration: 1, Launch: &provisionrv1.LaunchRequest{KeptDisks: []uint32{1}}},
	}
	if editDisks != nil {
		data := DataWith(&tx.Snapshot, m)
		editDisks(data)
		tx.Put(data)
		return Decide(&tx.Snapshot, Slot{Pool: newPool, Index: 1})
	}
	tx.Put(m)
	tx.Put(&provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: "db-1"}, Pool: "db", Index: 1, Holder: "m-1"})
	return Decide(&tx.Snapshot, Slot{Pool: newPool, Index: 1, Old: m})
}

// TestExamples checks the table of examples in the package comment. For each new spec it expects why the machine is replaced, in which
// order, what happens to its kept disk, and how many disks are enlarged in place. With the cause None, the order and fate say what
// would happen if the machine died.
func TestExamples(t *testing.T) {
	type result struct {
		cause   Cause
		order   Order
		fate    Fate
		growths int
	}
	const moreCPUs = "safety: {maxSurge: 1}, hardware: {cpus: 4, disks: [{sizeGib: 10, keep: true}]}, "
	for fields, want := range map[string]result{
		east + oneKept + dataOnDisk1 + "files: [{path: /etc/a, content: a}], ":  {None, DeleteFirst, Reattached, 0},
		east + dataOnDisk1 + "hardware: {disks: [{sizeGib: 20, keep: true}]}, ": {None, DeleteFirst, Reattached, 1},
		east + dataOnDisk1 + moreCPUs:                                           {Changed, DeleteFirst, Reattached, 0},
		east + dataOnDisk1 + "hardware: {disks: [{sizeGib: 10}]}, ":             {None, DeleteFirst, LeftBehind, 0},
		west + oneKept + dataOnDisk1:                                            {Moved, StopThenRename, Copied, 0},
		west + dataOnDisk2:                                                      {Moved, StopThenRename, Copied, 0},
		west + oneKept + dataOnDisk1 + "rollout: {moveData: drain}, ":           {Moved, StopThenRename, LeftBehind, 0},
	} {
		r := decideAfterChange(t, fields, nil)
		if got := (result{r.Cause, r.Order, r.Disks[1].Fate, len(r.Growths)}); got != want || r.Block != nil {
			t.Errorf("%s: got %+v and the block %v, want %+v", fields, got, r.Block, want)
		}
	}
	// These changes are blocked: a provider reattaches disks only at the same position, and a copy to another provider needs a listed
	// file system whose path stays the same.
	for fields, want := range map[string]Obstacle{
		east + dataOnDisk2: Renumbered,
		west + oneKept + "filesystems: [{path: /srv/data, disk: 1}], ": Remounted,
		west + oneKept: Unlisted,
	} {
		if got := decideAfterChange(t, fields, nil).Block; got == nil || got.Obstacle != want {
			t.Errorf("%s: got the block %v, want kind %d", fields, got, want)
		}
	}
}

// If a pool moves while a slot has disks but no machine, a temporary machine (Via) is launched at the old provider to copy the data
// from. That is not done for the disks of a deleted pool of the same name.
func TestDataWithoutAMachineIsFetchedOnlyForItsOwnPool(t *testing.T) {
	if r := decideAfterChange(t, west+oneKept+dataOnDisk1, func(*raftlogv1.DiskHome) {}); r.Via.GetProvider() != "east" || r.Block != nil {
		t.Errorf("got %+v, want a machine at east first", r)
	}
	r := decideAfterChange(t, west+oneKept+dataOnDisk1, func(h *raftlogv1.DiskHome) { h.PoolUid = "deleted" })
	if r.Via != nil || r.Block == nil || r.Block.Obstacle != DataElsewhere {
		t.Errorf("got %+v, want a block", r)
	}
}

// A disk that the slot had stopped using is attached again when the pool lists it, and is reported as returning with outdated data.
func TestDiskThatWasLeftBehindIsKnownToBeOutdated(t *testing.T) {
	r := decideAfterChange(t, east+oneKept+dataOnDisk1, func(h *raftlogv1.DiskHome) { h.Disks[0].Left = true })
	if got := r.With(Returns); len(got) != 1 || len(r.Disks) != 1 {
		t.Errorf("got %v, want one disk that returns", r.Disks)
	}
}

// A move creates a numbered set of disks at the new provider. After an interrupted move, that set is reused only if the same data is
// copied to the same disks.
func TestUnfinishedSetIsResumedOnlyForTheSameCopy(t *testing.T) {
	begun := decideAfterChange(t, west+oneKept+dataOnDisk1, nil).Begun
	for fields, resumes := range map[string]bool{
		west + oneKept + dataOnDisk1: true,
		west + dataOnDisk2:           false,
		west + oneKept + dataOnDisk1 + "rollout: {moveData: drain}, ": false,
	} {
		if set := decideAfterChange(t, fields, func(h *raftlogv1.DiskHome) { h.Begun = begun }).Set; (set == begun.GetSet()) != resumes {
			t.Errorf("%s: got set %d after %v, want resumed = %t", fields, set, begun, resumes)
		}
	}
}

// The disk is recorded with an earlier mount point, so only its file system's label identifies it as /data.
func TestSlotThatMissedANewPathIsFoundByItsLabel(t *testing.T) {
	r := decideAfterChange(t, west+dataOnDisk2, func(h *raftlogv1.DiskHome) { h.Disks[0].Path = "/earlier" })
	if got := r.With(Copied); len(got) != 1 || got[0].Onto != 2 || got[0].Path != "/data" {
		t.Errorf("got %+v, want /data copied onto disk 2", r.Disks)
	}
}

// Once the slot's data has been given up (Released), a move has nothing to copy and nothing to wait for.
func TestDataThatWasGivenUpIsNoLoss(t *testing.T) {
	if r := decideAfterChange(t, west+oneKept+dataOnDisk1, func(h *raftlogv1.DiskHome) { h.Released = true }); len(r.Disks) > 0 || r.Block != nil {
		t.Errorf("got %+v, want an empty start", r)
	}
}

// A new spec must fit the kept disks of a machine that is about to serve. If the machine fails instead, its manifest may be the cause,
// so any correction stays possible.
func TestOnlyASoundStartingMachineFixesTheOrderOfDisks(t *testing.T) {
	for _, failure := range []*provisionrv1.Failure{nil, {Cause: "the disk is too small"}} {
		stored, tx := pool(t, 1, east+oneKept+dataOnDisk1), state.New().Begin()
		tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: state.LevelSafeDefaults})
		tx.Put(stored)
		tx.Put(&provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: "m-1"}, Spec: Decide(&tx.Snapshot, Slot{Pool: stored, Index: 1}).To,
			Status: &provisionrv1.MachineStatus{
				Phase: provisionrv1.Phase_PHASE_CONVERGING, Failure: failure, Launch: &provisionrv1.LaunchRequest{KeptDisks: []uint32{1}},
			},
		})
		slot := &provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: "db-1"}, Pool: "db", Index: 1, Holder: "m-1"}
		tx.Put(slot)
		reordered := Slot{Pool: pool(t, 2, east+dataOnDisk2), Index: 1, Old: OnceServing(&tx.Snapshot, stored, slot)}
		if block := Decide(&tx.Snapshot, reordered).Block; block.Ambiguous() != (failure == nil) {
			t.Errorf("with the failure %v, got the block %v, want one only without a failure", failure, block)
		}
	}
}
