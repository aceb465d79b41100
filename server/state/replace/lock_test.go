package replace

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Earlier releases put rsync only into the locks of pools with file systems, and a machine installs nothing that its lock lacks.
func TestLockWithoutRsyncHandsOverBySnapshot(t *testing.T) {
	for locked, want := range map[string]Carrier{"rsync": ByCopy, "restic": BySnapshot} {
		p := pool(t, 1, east+"packageLock: auto, backups: {paths: [/srv], repository: 's3:host/db', secret: s}, ")
		tx := state.New().Begin()
		tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: state.LevelSafeDefaults})
		tx.Put(p)
		tx.Put(&provisionrv1.PackageLock{Id: "1", Packages: []*provisionrv1.LockedPackage{{Name: locked}}})
		tx.Put(&provisionrv1.Revision{Pool: "db", Generation: 1, Spec: p.GetSpec(), PackageLock: "1"})
		m := &provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: "m-1"}, Spec: Decide(&tx.Snapshot, Slot{Pool: p, Index: 1}).To,
			Status: &provisionrv1.MachineStatus{
				Phase: provisionrv1.Phase_PHASE_READY, ProvenGeneration: 1, Facts: &provisionrv1.Facts{Backup: &provisionrv1.BackupReport{}},
			},
		}
		tx.Put(m)
		tx.Put(&provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: "db-1"}, Pool: "db", Index: 1, Holder: "m-1"})
		if got := Decide(&tx.Snapshot, Slot{Pool: p, Index: 1, Old: m}).Carrier; got != want {
			t.Errorf("with %s in the lock: got the carrier %d, want %d", locked, got, want)
		}
	}
}
