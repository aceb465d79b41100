package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

// maxLockSize bounds an encoded lock, in bytes. It has room for about 10,000 packages.
const maxLockSize = 1 << 20

// storeLock stores a package lock, which fixes the package versions that machines install. If a lock with that ID exists, only its
// storage time is updated, so that no machine's desired state changes.
func (a *applier) storeLock(lock *provisionrv1.PackageLock) *errs.Error {
	id := state.LockID(lock)
	switch {
	case lock.GetId() != id:
		return errs.New(errs.Invalid, "lock %s does not match its content, whose ID is %s", clip(lock.GetId(), maxName), id)
	case proto.Size(lock) > maxLockSize:
		return errs.New(errs.Exhausted, "lock %s takes %d bytes: the limit is %d", id, proto.Size(lock), maxLockSize)
	case a.Lock(id) == nil && atLimit(a.Locks(), state.MaxLocks):
		return errs.New(errs.Exhausted, "the cluster has %d package locks, which is the limit", state.MaxLocks).
			WithHint("a lock is forgotten after seven days unless a pool's history uses it; delete pools that you no longer need")
	}
	lock = state.ShallowCopy(cmp.Or(a.Lock(id), lock))
	lock.Created, lock.Stored = cmp.Or(lock.Created, a.now), a.now
	a.Put(lock)
	return nil
}

// setLock assigns a lock to each generation of a pool that is waiting for one and whose packages and repositories match it. A
// generation that has a lock never gets another.
func (a *applier) setLock(c *raftlogv1.SetLock) *errs.Error {
	pool, lock := a.Pool(c.GetPool()), a.Lock(c.GetId())
	if pool == nil {
		return rules.NotFound("pool", c.GetPool())
	}
	if lock == nil {
		return rules.NotFound("lock", c.GetId())
	}
	var resolved []uint64
	for r := range a.Revisions(c.GetPool()) {
		if state.Locked(r.GetSpec()) && r.GetPackageLock() == "" && state.LockFits(lock, r.GetSpec()) {
			r = state.ShallowCopy(r)
			r.PackageLock, r.LockFailure = lock.GetId(), ""
			a.Put(r)
			resolved = append(resolved, r.GetGeneration())
		}
	}
	if len(resolved) == 0 {
		return nil
	}
	a.restartDeadlines(pool, resolved)
	message := fmt.Sprintf("generation %d of pool %s has package lock %s", slices.Max(resolved), c.GetPool(), lock.GetId())
	a.record(event.PackagesLocked.New(c.GetPool(), message))
	return nil
}

// restartDeadlines restarts the deadlines of the rollout and of the new machines of the given generations, because they could not
// install packages until they had a lock.
func (a *applier) restartDeadlines(pool *provisionrv1.Pool, generations []uint64) {
	pool = proto.CloneOf(pool)
	if pool.Rollout != nil && slices.Contains(generations, pool.GetMetadata().GetGeneration()) {
		pool.Rollout.Since = a.now
	}
	a.Put(pool) // The version is not incremented, so that users' conditional writes do not fail.
	for m := range a.MachinesOf(pool.GetMetadata().GetName()) {
		if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_CONVERGING && slices.Contains(generations, state.Wanted(pool, m)) {
			m = state.EditableStatus(m)
			m.Status.Deadline, m.Metadata.Version = nil, a.version // The planner sets a new deadline.
			a.Put(m)
		}
	}
}

// recordLockFailure records why a generation's packages cannot be resolved. Only the first of several failures in a row is an event.
func (a *applier) recordLockFailure(c *raftlogv1.RecordLockFailure) *errs.Error {
	r := a.Revision(c.GetPool(), c.GetGeneration())
	if !state.Locked(r.GetSpec()) {
		return errs.New(errs.Conflict, "pool %s has no generation %d with a package lock", clip(c.GetPool(), maxName), c.GetGeneration())
	}
	if r.GetLockFailure() == "" && c.GetReason() != "" {
		a.record(event.LockFailed.New(r.GetPool(),
			fmt.Sprintf("the packages of pool %s cannot be resolved: %s", r.GetPool(), c.GetReason())))
	}
	r = state.ShallowCopy(r)
	r.LockFailure = clip(c.GetReason(), maxMessage)
	a.Put(r)
	return nil
}

func (a *applier) forgetLocks(ids []string) {
	for _, id := range a.ExpiredLocks(a.now.AsTime()) {
		if slices.Contains(ids, id) {
			a.Delete(a.Lock(id))
		}
	}
}

// namedLock returns the ID of the lock that a pool's spec or the request chooses for it, or "".
func (a *applier) namedLock(pool *provisionrv1.Pool) string {
	if id := spec.EffectiveLock(pool.GetSpec()); id != spec.AutoLock {
		return id
	}
	return a.request.GetCommand().GetApplyObjects().GetPackageLocks()[pool.GetMetadata().GetName()]
}

// nextLock returns the ID of the lock of a pool's next generation, or "" if it has none or needs a new one.
func (a *applier) nextLock(pool *provisionrv1.Pool) string {
	if id := a.namedLock(pool); id != "" || !state.Locked(pool.GetSpec()) {
		return id
	}
	name := pool.GetMetadata().GetName()
	fits := func(r *provisionrv1.Revision) bool { return state.LockFits(a.Lock(r.GetPackageLock()), pool.GetSpec()) }
	if undoneTo := a.Revision(name, a.request.GetCommand().GetApplyObjects().GetUndo().GetTo()); fits(undoneTo) {
		return undoneTo.GetPackageLock()
	}
	// Reuse a matching lock from the last proven generation or later, so that withdrawing an unfinished change works without the
	// package repositories. Older locks are not reused, because they would bring old versions back.
	for _, r := range slices.Backward(slices.Collect(a.Revisions(name))) {
		if fits(r) {
			return r.GetPackageLock()
		}
		if r.GetProven() || r.GetUndo() != nil || !state.Locked(r.GetSpec()) {
			break
		}
	}
	return ""
}
