package fsm

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/keptdisk"
)

// Kept disks belong to a slot (a stable identity, here db-1) and outlive its machines. The replacement m-2 cannot be launched with them
// until the old machine m-1 is gone.
// Safeguard: Only one machine has a kept disk at a time.
func TestKeptDisksHaveOneHolder(t *testing.T) {
	w := newCluster(t)
	db := pool("db", 1)
	db.GetPool().Spec.Hardware = &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}}
	w.mustApply(put(db))
	w.addReadyMachine("m-1", "db", 1)
	w.mustApply(createReplacement("m-2", "db", 1, 1))
	second := launch("m-2", 1)
	second.GetBeginLaunch().Launch.KeptDisks = []uint32{1}
	if err := w.mustRefuse(errs.Conflict, second); !strings.Contains(err.Error(),
		"cannot have the disks of db-1: machine m-1 has them, which is ready") {
		t.Errorf("error = %v, want it to say that m-1 has the disks", err)
	}
	w.terminate("m-1", ready)
	w.mustApply(second)
}

// A move has copied disk 1 onto disk 2 of the new set, and disk 2 onto disk 1.
func TestDeletingACopyLeavesItsOwnOriginalNotCopied(t *testing.T) {
	w := withProvenMachine(t, Level)
	tx := w.store.Begin()
	tx.Put(&raftlogv1.DiskHome{Slot: "old-1", Provider: "local", Set: 1, Copied: []*raftlogv1.CopiedDisk{
		{Provider: "far", Number: 1, Onto: 2}, {Provider: "far", Number: 2, Onto: 1},
	}})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	deletion := &raftlogv1.DeleteDisk{Provider: "local", Disk: &provisionrv1.KeptDisk{Slot: "old-1", Set: 1, Number: 2}}
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_DeleteDisk{DeleteDisk: deletion}})
	for number, want := range map[uint32]keptdisk.Content{1: keptdisk.NotCopied, 2: keptdisk.Superseded} {
		original := keptdisk.Disk{Provider: "far", KeptDisk: &provisionrv1.KeptDisk{Slot: "old-1", Number: number}}
		if got := original.Content(w.store.Read()); got != want {
			t.Errorf("the original disk %d is %s, want %s", number, got, want)
		}
	}
}
