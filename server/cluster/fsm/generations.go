package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// startRollout records a new generation's revision and starts its rollout, before the pool is stored.
func (a *applier) startRollout(present, pool *provisionrv1.Pool, leaver uint32) {
	pool.Rollout = present.GetRollout()
	name, generation := pool.GetMetadata().GetName(), pool.GetMetadata().GetGeneration()
	if a.FeatureLevel() < state.LevelProven || present.GetMetadata().GetGeneration() == generation {
		return
	}
	next := &provisionrv1.Revision{
		Pool: name, Generation: generation, Spec: pool.GetSpec(), At: a.now, Caller: a.request.GetCaller(),
		Undo: a.request.GetCommand().GetApplyObjects().GetUndo(), Secrets: a.earlierSecrets(present, pool.GetSpec()),
		Network: a.earlierSettings(present, pool), SlotProviders: pool.GetSlotProviders(), PackageLock: a.nextLock(pool),
	}
	r := &provisionrv1.Rollout{Settled: generation, Members: pool.GetSpec().GetSize(), Since: a.now}
	pool.Rollout = r
	if present != nil {
		r.Paused, r.HeldDomains = present.GetRollout().GetPaused(), present.GetRollout().GetHeldDomains()
		a.recordRevision(present)
		if next.Undo == nil && a.hasArrived(present) {
			a.proveRevision(present) // An undo of the next change would otherwise take the move back too.
		}
		serves := a.serves(name)
		if serves || a.holdsEmpty(present, next) {
			if a.needsTrial(present, next) {
				r.Settled = state.Wanted(present, nil)
			}
			a.continueRollout(present, pool, next)
		}
		if serves && pool.GetSpec().GetRollout().GetMembersAtOnce() > 0 {
			r.Members = state.Members(present)
		}
	}
	r.Away, r.Top = a.chooseLeavers(present, pool.GetSpec().GetSize(), r.Members, leaver)
	next.Consents = a.consentsFor(present, pool)
	a.recordEndpoints(present, next)
	a.Put(next)
	a.forgetRevisions(pool)
}

// hasArrived reports whether a pool's move only waits for the deletion of the old machines.
func (a *applier) hasArrived(pool *provisionrv1.Pool) bool {
	if a.FeatureLevel() < state.LevelMounts || pool.GetRollout().GetHalted() != "" || poolview.Move(&a.Snapshot, pool) == "" {
		return false
	}
	view, settled := a.view(pool), state.Wanted(pool, nil) == pool.GetMetadata().GetGeneration()
	return settled && view.OnGeneration > 0 && view.OnGeneration == int(pool.GetSpec().GetSize()) && view.Budget.Out == 0
}

// nextGeneration starts a generation with the same spec, because something else that its machines depend on has changed.
func (a *applier) nextGeneration(present *provisionrv1.Pool, why string) *errs.Error {
	pool := proto.CloneOf(present)
	pool.Metadata.Generation++
	pool.Metadata.Version = a.version
	if err := a.replacePool(present, pool, 0); err != nil {
		return err
	}
	a.event("PoolChanged", why, false, pool.GetMetadata().GetName(), nil)
	return nil
}

// recordRevision stores the current revision of a pool that predates revisions.
func (a *applier) recordRevision(pool *provisionrv1.Pool) {
	if a.Revision(pool.GetMetadata().GetName(), pool.GetMetadata().GetGeneration()) == nil {
		a.Put(a.CurrentRevision(pool))
	}
}

// serves reports whether any slot of a pool has served.
func (a *applier) serves(pool string) bool {
	for slot := range a.SlotsOf(pool) {
		if slot.GetServed() || a.Machine(slot.GetHolder()).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
			return true
		}
	}
	return false
}

// holdsEmpty reports whether a brake holds a pool in which nothing serves. Without one, its next machines get the new generation.
func (a *applier) holdsEmpty(present *provisionrv1.Pool, next *provisionrv1.Revision) bool {
	braked := a.Paused(present) || present.GetRollout().GetHalted() != "" || next.GetSpec().GetRollout().GetPause()
	return braked && a.FeatureLevel() >= state.LevelBrakes && a.LastProven(next.GetPool(), 0) != nil
}

// needsTrial reports whether a new generation must go through the waves. It need not if it gives machines what the settled generation
// does, or what was proven on all of them before. Only the last proven generation also gets past a pause and an approval, because
// returning to it withdraws a change. An undo is its own approval.
func (a *applier) needsTrial(present *provisionrv1.Pool, next *provisionrv1.Revision) bool {
	if state.SameOnMachines(next, cmp.Or(a.Revision(next.GetPool(), state.Wanted(present, nil)), a.CurrentRevision(present))) {
		return false
	}
	held := a.Paused(present) || next.GetSpec().GetRollout().GetPause() && next.GetUndo() == nil
	for _, r := range slices.Backward(slices.Collect(a.Revisions(next.GetPool()))) {
		switch {
		case !r.GetProven():
		case state.SameOnMachines(next, r):
			return false
		case held && a.FeatureLevel() >= state.LevelBrakes:
			return true
		}
	}
	return true
}

// continueRollout carries over to a new generation what nobody asked to end. One that changes nothing on machines, such as a resize,
// keeps the halt, the approval and the first waves. A change of a secret or network may correct a failure, but does not overrule an abort.
func (a *applier) continueRollout(present, pool *provisionrv1.Pool, next *provisionrv1.Revision) {
	before, r, current := present.GetRollout(), pool.Rollout, a.CurrentRevision(present)
	aborted := before.GetHalted() != "" && before.GetFailed() == ""
	onTrial := r.GetSettled() != next.GetGeneration()
	if before == nil || !onTrial && a.FeatureLevel() < state.LevelBrakes {
		return
	}
	if !state.SameOnMachines(current, next) {
		if aborted && next.GetUndo() == nil && proto.Equal(current.GetSpec(), next.GetSpec()) {
			r.Halted = before.GetHalted()
		}
		return
	}
	if onTrial || aborted || a.Unproven(next.GetPool())[current.GetGeneration()] {
		next.LockFailure = current.GetLockFailure()
		r.Halted, r.Failed, r.Failure = before.GetHalted(), before.GetFailed(), before.GetFailure()
	}
	if before.GetApproved() == current.GetGeneration() {
		r.Approved = next.GetGeneration()
	}
	if a.FeatureLevel() >= state.LevelBrakes {
		a.keepFirstWaves(present, pool)
	}
}

// keepFirstWaves gives a pool's new generation to the machines that had the one before ahead of the others.
func (a *applier) keepFirstWaves(before, pool *provisionrv1.Pool) {
	if before.GetRollout().GetSettled() == before.GetMetadata().GetGeneration() {
		return
	}
	for m := range a.MachinesOf(pool.GetMetadata().GetName()) {
		if release := m.GetStatus().GetRelease(); release == before.GetMetadata().GetGeneration() && release > before.GetRollout().GetSettled() {
			m = proto.CloneOf(m)
			m.Status.Release, m.Metadata.Version = pool.GetMetadata().GetGeneration(), a.version
			a.Put(m)
		}
	}
}

// proveRevision records that the current generation is proven on all machines of its pool.
func (a *applier) proveRevision(pool *provisionrv1.Pool) {
	r := state.ShallowCopy(a.CurrentRevision(pool))
	if r.GetProven() || a.LockPending(pool) {
		return
	}
	r.Proven = true
	a.Put(r)
	a.event("RolloutDone", fmt.Sprintf("generation %d is proven on all machines of pool %s", r.GetGeneration(), r.GetPool()), false, r.GetPool(), nil)
}
