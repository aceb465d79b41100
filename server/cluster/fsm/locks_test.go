package fsm

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// applyLocked returns the command that applies the pool zk with one package. lock is the value of packageLock: "auto", or the ID of a
// package lock, which fixes package versions.
func applyLocked(lock, name string) *raftlogv1.Command {
	o := pool("zk", 3)
	o.GetPool().Spec.PackageLock, o.GetPool().Spec.Packages = lock, []*provisionrv1.Package{{Name: name}}
	return put(o)
}

// storeLock stores a lock for the current spec of zk, and returns its ID.
func (w *fixture) storeLock(version string) string {
	lock := &provisionrv1.PackageLock{
		Inputs: state.LockInputs(w.store.Read().Pool("zk").GetSpec()), Packages: []*provisionrv1.LockedPackage{{Name: "app", Version: version}},
	}
	lock.Id = state.LockID(lock)
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_StoreLock{StoreLock: &raftlogv1.StoreLock{Lock: lock}}})
	return lock.Id
}

func (w *fixture) setLock(id string) {
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_SetLock{SetLock: &raftlogv1.SetLock{Pool: "zk", Id: id}}})
}

// newLockedPool returns a cluster whose pool zk has completely rolled out generation 2 (the second version of its spec), and the ID of
// that generation's lock.
func newLockedPool(t *testing.T) (*fixture, string) {
	w := newServingPool(t)
	w.mustApply(applyLocked("auto", "app"))
	id := w.storeLock("1")
	w.setLock(id)
	w.rollOutAndProve()
	return w, id
}

// wantLock checks the lock of the newest generation, and the number of the settled generation: the latest that was released to all
// machines.
func (w *fixture) wantLock(when, id string, settled uint64) {
	s := w.store.Read()
	if p := s.Pool("zk"); s.LockOf(p).GetId() != id || state.Wanted(p, nil) != settled {
		w.t.Fatalf("%s: got lock %q with generation %d settled, want %q and %d", when, s.LockOf(p).GetId(), state.Wanted(p, nil), id, settled)
	}
}

func TestLockUpdateRollsOutAndIsUndone(t *testing.T) {
	w, first := newLockedPool(t)
	// A generation that has a lock never gets another.
	second := w.storeLock("2")
	w.setLock(second)
	w.wantLock("after a late resolution", first, 2)
	// An explicit update creates generation 3, which must be tried on some machines first, so 2 stays settled.
	update, undo := applyLocked("auto", "app"), applyLocked("auto", "app")
	update.GetApplyObjects().PackageLocks = map[string]string{"zk": second}
	w.mustApply(update)
	w.wantLock("after the update", second, 2)
	// The undo creates generation 4 with the first lock. That configuration has worked before, so it settles at once.
	s := w.store.Read()
	undo.GetApplyObjects().Undo = &provisionrv1.Undo{To: s.RollbackTarget(s.Pool("zk")).GetGeneration()}
	w.mustApply(undo)
	w.wantLock("after the undo", first, 4)
	w.mustApply(applyLocked("auto", "app"))
	w.wantLock("after applying the manifest again", first, 4)
}

// Switching between "auto" and the ID of the current lock changes nothing on machines, so each new generation settles at once.
func TestNamingThePresentLockNeedsNoWaves(t *testing.T) {
	w, id := newLockedPool(t)
	w.mustApply(applyLocked(id, "app"))
	w.wantLock("with the ID", id, 3)
	w.mustApply(applyLocked("auto", "app"))
	w.wantLock("with auto", id, 4)
}

// A misspelt package never gets a lock. Reverting the change reuses the earlier lock, without resolving packages again.
func TestWithdrawnChangeReturnsToItsLock(t *testing.T) {
	w, id := newLockedPool(t)
	w.mustApply(applyLocked("auto", "misspelt"))
	w.finishRollout()
	w.wantLock("while pending", "", 2)
	w.mustApply(applyLocked("auto", "app"))
	w.wantLock("after the correction", id, 4)
}

func TestNamedLockMustExistAndFit(t *testing.T) {
	w, id := newLockedPool(t)
	w.mustRefuse(errs.Invalid, applyLocked("0123456789abcdef", "app"))
	if err := w.mustRefuse(errs.Invalid, applyLocked(id, "other")); !strings.Contains(err.Message, "only the pool has \"package other\"") {
		t.Errorf("the refusal does not name the difference: %v", err)
	}
}

// ForgetLocks deletes neither lock, because one is in use and the other is recent. Only the unused one expires later.
func TestOnlyOldUnusedLocksExpire(t *testing.T) {
	w, used := newLockedPool(t)
	unused := w.storeLock("2")
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_ForgetLocks{ForgetLocks: &raftlogv1.ForgetLocks{Ids: []string{used, unused}}}})
	restored := state.New()
	if err := restored.Restore(bytes.NewReader(w.snapshot())); err != nil {
		t.Fatal(err)
	}
	s := restored.Read()
	got := s.ExpiredLocks(s.Lock(unused).GetStored().AsTime().Add(state.KeepUnusedLocks))
	if s.Lock(used) == nil || !slices.Equal(got, []string{unused}) {
		t.Errorf("%v expire, want only %s, with %s kept", got, unused, used)
	}
}

// Safeguard: A machine never gets the locked packages of another operating system.
func TestMachineKeepsTheLockOfItsPlatform(t *testing.T) {
	w, id := newLockedPool(t)
	upgrade := applyLocked("auto", "app")
	upgrade.GetApplyObjects().Objects[0].GetPool().Spec.Os = &provisionrv1.OperatingSystem{Distribution: "ubuntu", Release: "24.04"}
	w.mustApply(upgrade)
	w.setLock(w.storeLock("2"))
	w.mustApply(release(3))
	s := w.store.Read()
	if got := s.LockOf(s.PoolOf(s.Machine("m-1"))).GetId(); got != id {
		t.Errorf("a machine that waits for its replacement has lock %q, want %s", got, id)
	}
}
