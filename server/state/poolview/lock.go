package poolview

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// lockStatus returns the status of a pool's package lock (its fixed package versions), or nil if the pool has none.
func lockStatus(s *state.Snapshot, p *provisionrv1.Pool) *provisionrv1.PackageLockStatus {
	if !state.Locked(p.GetSpec()) {
		return nil
	}
	r := s.CurrentRevision(p)
	return &provisionrv1.PackageLockStatus{Id: r.GetPackageLock(), Pending: r.GetPackageLock() == "", Failure: r.GetLockFailure()}
}

// awaitsLock reports whether exact package versions have yet to be chosen for the generation (version of the pool's spec) that the
// caller waits for. An empty pool does not wait for that, because the versions are resolved on a machine.
func (s *survey) awaitsLock() bool {
	snapshot := s.view.snapshot
	return s.size > 0 && snapshot.LockPending(s.pool) && snapshot.LockPending(snapshot.PoolAt(s.pool, s.goal.Generation))
}

// failingLock returns an obstacle if the pool waits for packages that cannot be resolved, and nil otherwise.
func (s *survey) failingLock() *obstacle {
	why := lockStatus(s.view.snapshot, s.pool).GetFailure()
	if why == "" || !s.awaitsLock() {
		return nil
	}
	return newObstacle(lockFailing, "the packages cannot be resolved: %s", why)
}
