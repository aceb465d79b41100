package api

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// keptData is the spec of a kept disk, which belongs to a slot and outlives its machine.
const keptData = "hardware: {disks: [{sizeGib: 16, keep: true}]}, filesystems: [{path: /data, disk: 1}], "

// newClusterWithDetachedDisk returns a cluster with a pool db at the provider east. Slot db-2 has lost its machine and awaits a new
// one. Its data is on the detached disk vol-2 of 60 GiB.
func newClusterWithDetachedDisk(t *testing.T) (*cluster, *fakeCloud) {
	c, east, _ := twoClouds(t)
	c.addDBPool(keptData + "provider: east, backups: {paths: [/data], repository: 's3:backups.example/db', secret: key}")
	id := c.store.Read().Slot("db-2").GetHolder()
	facts := &provisionrv1.Facts{Backup: &provisionrv1.BackupReport{Snapshot: "a", Time: timestamppb.New(time.Now().Add(-330 * time.Minute))}}
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{Id: id, Facts: facts}}})
	c.mustDo(deleteObject("machines", id))
	c.setPhase(id, c.store.Read().Machine(id).GetStatus().GetPhase(), provisionrv1.Phase_PHASE_TERMINATING)
	c.setPhase(id, provisionrv1.Phase_PHASE_TERMINATING, provisionrv1.Phase_PHASE_GONE)
	east.disks = []*provisionrv1.KeptDisk{{Id: "vol-2", Slot: "db-2", Number: 1, SizeGib: 60}}
	return c, east
}

// newClusterWithUnusedDisk is like newClusterWithDetachedDisk, but scales the pool to 0, so that no machine will need the disk.
func newClusterWithUnusedDisk(t *testing.T) (*cluster, *fakeCloud) {
	c, east := newClusterWithDetachedDisk(t)
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ScalePool{ScalePool: &raftlogv1.ScalePool{Name: "db"}}})
	return c, east
}

func (c *cluster) deleteDisk(req *provisionrv1.DeleteInfraRequest) error {
	req.Kind = "disks"
	_, err := provisionrv1.NewInfraServiceClient(c.dialAs(admin)).DeleteInfra(c.t.Context(), req)
	return errs.FromRPC(err)
}

// Safeguard: A slot's current disk cannot be deleted between two machines.
func TestDiskBetweenMachinesIsNotDeleted(t *testing.T) {
	c, east := newClusterWithDetachedDisk(t)
	if err := c.deleteDisk(&provisionrv1.DeleteInfraRequest{Name: "east/vol-2"}); !errs.Is(err, errs.Conflict) || len(east.disks) != 1 {
		t.Errorf("got %v and the disks %v, want a conflict", err, east.disks)
	}
}

// If a slot has two disks with the same number, one of them can be deleted, but not both.
func TestOneOfTwinDisksCanBeDeleted(t *testing.T) {
	c, east := newClusterWithDetachedDisk(t)
	east.disks = append(east.disks, &provisionrv1.KeptDisk{Id: "restored", Slot: "db-2", Number: 1})
	c.must(c.deleteDisk(&provisionrv1.DeleteInfraRequest{Name: "east/vol-2"}))
	if err := c.deleteDisk(&provisionrv1.DeleteInfraRequest{Name: "east/restored"}); !errs.Is(err, errs.Conflict) {
		t.Errorf("got %v for the second, want a conflict", err)
	}
}

// A recent backup must not suggest that a disk is safe to delete if the pool no longer says what it backed up.
func TestBackupOfUnknownPathsMayLackTheDisk(t *testing.T) {
	c, _ := newClusterWithUnusedDisk(t)
	pool := proto.CloneOf(c.store.Read().Pool("db"))
	pool.Spec.Backups = nil
	c.commit(state.ObjectOf(pool))
	request := &provisionrv1.PlanRequest{Deletions: []*provisionrv1.Deletion{{Kind: "Disk", Name: "east/vol-2"}}}
	r, err := provisionrv1.NewManifestServiceClient(c.dialAs(admin)).Plan(t.Context(), request)
	c.must(err)
	wantLines(t, "warnings", r.Changes[0].Warnings, "the last backup of db-2 is 5h old",
		"that backup has only what the pool listed in backups, which may not include this disk")
}

func TestDiskIsDeletedAsPlanned(t *testing.T) {
	c, east := newClusterWithUnusedDisk(t)
	deletions := []*provisionrv1.Deletion{{Kind: "Disk", Name: "east/vol-2"}}
	r, err := provisionrv1.NewManifestServiceClient(c.dialAs(admin)).Plan(t.Context(), &provisionrv1.PlanRequest{Deletions: deletions})
	c.must(err)
	wantLines(t, "losses", r.Changes[0].Losses, "disk 1, 60 GiB, of db-2 is deleted: the machine's current data in /data is lost")
	wantLines(t, "warnings", r.Changes[0].Warnings, "the last backup of db-2 is 5h old", "the pool backs up only /data")
	if err := c.deleteDisk(&provisionrv1.DeleteInfraRequest{Name: "east/vol-2", Fingerprint: "another"}); err == nil {
		t.Fatal("the disk was deleted with the fingerprint of another plan")
	}
	for range 2 {
		c.must(c.deleteDisk(&provisionrv1.DeleteInfraRequest{Name: "east/vol-2", Fingerprint: r.Changes[0].Fingerprint, RequestId: "once"}))
	}
	if len(east.disks) > 0 || !c.store.Read().DiskHome("db-2").GetReleased() {
		t.Errorf("disks = %v, record = %v; want no disks and a released record", east.disks, c.store.Read().DiskHome("db-2"))
	}
}

// Safeguard: The kept disks of a protected pool are neither deleted nor given up.
func TestProtectedPoolKeepsItsOldDisks(t *testing.T) {
	c, east := newClusterWithUnusedDisk(t)
	protected := c.poolWith("db", keptData+"provider: east, safety: {protect: true}")
	protected.GetPool().Spec.Size = 1
	c.commit(protected)
	for _, req := range []*provisionrv1.DeleteInfraRequest{{Name: "east/vol-2"}, {Name: "east/db-2", Abandon: true}} {
		if err := c.deleteDisk(req); !strings.Contains(errs.HintOf(err), "unprotect db") || len(east.disks) != 1 {
			t.Errorf("%s: got %v and the disks %v, want a refusal", req.Name, err, east.disks)
		}
	}
}

// Deleting by PROVIDER/SLOT instead of PROVIDER/DISK is refused. With Abandon, it releases the slot's record but leaves the disk.
func TestNameOfSlotDeletesNoDisk(t *testing.T) {
	c, east := newClusterWithUnusedDisk(t)
	err := c.deleteDisk(&provisionrv1.DeleteInfraRequest{Name: "east/db-2"})
	if !strings.Contains(errs.HintOf(err), "delete disk east/vol-2") || c.store.Read().DiskHome("db-2").GetReleased() {
		t.Errorf("got %v, want a refusal that names the disk", err)
	}
	c.must(c.deleteDisk(&provisionrv1.DeleteInfraRequest{Name: "east/db-2", Abandon: true}))
	if len(east.disks) != 1 || !c.store.Read().DiskHome("db-2").GetReleased() {
		t.Errorf("disks = %v, record = %v; want one disk and a released record", east.disks, c.store.Read().DiskHome("db-2"))
	}
}

func TestPlanOfAMoveUsesTheActualDiskSize(t *testing.T) {
	c, _ := newClusterWithDetachedDisk(t)
	c.addProvenDBMachine(2)
	wantLines(t, "warnings", containing(c.planChanges(c.poolWith("db", keptData+"provider: west"))[0].Warnings, "GiB"),
		"disk 1 of db-2 has 60 GiB, so its copy gets 60 GiB too, although sizeGib is 16")
}
