//go:build machine

package backup

//test:run long

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// mount puts a small file system on a directory until the test ends.
func (r *testMachine) mount(dir string) {
	r.sh("mkdir -p " + dir + "; mount -t tmpfs -o size=2m,mode=700 none " + dir)
	r.t.Cleanup(func() { r.sh("umount " + dir) })
}

func TestDumpThatIsCutOffMakesNoSnapshot(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("save")
	r.Dump, r.Timeout = "echo half; sleep infinity", durationpb.New(10*time.Second)
	r.wantError("save", "backups.timeout")
	r.wantSnapshots(1)
}

func TestWrongPasswordStopsNoService(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("save")
	r.Stop, r.State.Secrets = r.Services, password("wrong")
	r.wantError("run", "the password is wrong")
	if log := r.units.Log(); len(log) > 0 || r.Report().Snapshot == "" || r.Report().Error == "" {
		t.Errorf("units: %q; report: %v; want no unit operations, the earlier snapshot and an error", log, r.Report())
	}
}

func TestUnreachableRepositoryIsNotEmpty(t *testing.T) {
	r := newTestMachine(t)
	r.Repository, r.Creates, r.StartFrom = fmt.Sprint("rest:http://127.0.0.1:", porttest.Reserve(t)), true, "db"
	r.wantError("run", "connection refused")
	if r.sh("rm data/f"); r.boot() == "" {
		t.Error("the services may start without data")
	}
}

// A 4 MB backup does not fit in a 2 MB repository. The service must be restarted, and the earlier snapshot must be restorable even when
// no byte is free.
func TestFullRepositoryLosesNothing(t *testing.T) {
	r := newTestMachine(t)
	r.mount("repo")
	r.mustDo("run")
	r.sh("head -c 4M /dev/urandom >data/f")
	r.Stop = r.Services
	r.wantError("run", "the repository is full")
	if log := strings.Join(r.units.Log(), ", "); log != "stop db.service, start db.service" {
		t.Errorf("unit operations = %q, want one stop and one start", log)
	}
	r.sh("cat /dev/zero >repo/rest || true")
	r.mustDo("restore")
	r.wantOutput("cat data/f", "saved")
}

func TestLostRepositoryIsNotMadeAgain(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("save")
	r.sh("rm -r repo")
	if r.wantError("run", "the repository is gone"); r.Report().Time != nil {
		t.Error("the lost snapshot is still reported")
	}
}

func TestSnapshotThatLacksFilesDoesNotCount(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("save")
	r.Paths = []string{"/proc/self/mem"} // Reading it is an I/O error.
	// With a retention policy the useless snapshot is deleted, and without one it is marked invalid. Either way it cannot be restored.
	for _, r.Keep = range []map[string]uint32{r.Keep, nil} {
		r.wantError("run", "was withdrawn")
		if all, err := r.candidates(t.Context()); len(all) != 1 || all[0].ID != r.Report().Snapshot {
			t.Errorf("candidates = %v, %v; want only the complete snapshot", all, err)
		}
	}
}

// Safeguard: A pool deletes only its own snapshots.
func TestOnlyOwnSnapshotsAgeOut(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("run")
	// Become another pool of the same name. "run" saves and then prunes down to one snapshot, so each pool is left with one.
	r.Uid = "u2"
	r.mustDo("run")
	r.mustDo("run")
	r.wantSnapshots(2)
	// Without a retention policy nothing is deleted.
	r.Keep = nil
	r.mustDo("run")
	r.wantSnapshots(3)
}

// Of the machines that share a repository, only the first by name prunes it.
func TestOneMachinePrunes(t *testing.T) {
	r := newTestMachine(t)
	for _, slot := range []string{"db-1", "db-2", "web-1"} {
		r.replaceMachine()
		pool, _, _ := strings.Cut(slot, "-")
		r.State.Machine.Name, r.State.Machine.Pool, r.Uid = slot, pool, pool
		if r.mustDo("run"); r.loadRecord().Pruned.IsZero() == (slot == "db-1") {
			t.Errorf("%s has pruned at %s, want only db-1 to prune", slot, r.loadRecord().Pruned)
		}
	}
}

func TestLockIsRemovedOnlyOnceItsProcessIsGone(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("save")
	r.mustDo("save")
	repo, err := r.repository(t.Context())
	r.must(err)
	// Another restic process locks the repository, so pruning times out and deletes nothing.
	other := command(t.Context(), repo.variables(), "restic", "backup", "--stdin")
	input, _ := other.StdinPipe()
	r.must(other.Start())
	_, err = input.Write(make([]byte, 1<<20)) // It reads once it has its lock.
	r.must(err)
	r.Timeout = durationpb.New(15 * time.Second)
	r.wantError("prune", "cannot remove old snapshots")
	r.wantSnapshots(2)
	// Once that process is dead, its lock is stale and pruning removes it.
	_, _ = other.Process.Kill(), other.Wait()
	r.Timeout = durationpb.New(time.Minute)
	r.mustDo("prune")
	r.wantSnapshots(1)
}
