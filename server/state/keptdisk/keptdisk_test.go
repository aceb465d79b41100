package keptdisk

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Set 1 was made between the snapshot and its restore, so it may have the slot's newest data. Set 1001 was made after the restore.
func TestMoveThatASnapshotLacksIsNotCalledUnfinished(t *testing.T) {
	tx := state.New().Begin()
	tx.PutCluster(&provisionrv1.Cluster{Incarnation: 2})
	tx.Put(&raftlogv1.DiskHome{Slot: "db-1", Provider: "east"})
	for set, want := range map[uint32]Content{1: NotCopied, 1001: Unfinished} {
		d := Disk{KeptDisk: &provisionrv1.KeptDisk{Slot: "db-1", Number: 1, Set: set}, Provider: "west"}
		if got := d.Content(&tx.Snapshot); got != want {
			t.Errorf("set %d is %q, want %q", set, got, want)
		}
	}
}
