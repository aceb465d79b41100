package fsm

import (
	"maps"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// maxRevisions is how many of a pool's latest changes are retained, in addition to the revisions in use. Resizes do not count as
// changes, and are retained only among the latest maxRevisions generations.
const maxRevisions = 20

// pruneRevisions deletes a pool's oldest revisions beyond maxRevisions. A revision is the stored spec of one generation; it is "proven"
// if all machines were verified to match it, and an undo returns to such a revision. pruneRevisions retains the revisions that machines
// use, the target of an undo, and the first revision, which shows whether the pool was created with the first release's defaults.
func (a *applier) pruneRevisions(pool *provisionrv1.Pool) {
	name := pool.GetMetadata().GetName()
	all := slices.Collect(a.Revisions(name))
	if len(all) <= maxRevisions {
		return
	}
	retain := map[uint64]bool{1: true, state.Wanted(pool, nil): true, a.LastProven(name, 0).GetGeneration(): true}
	for m := range a.MachinesOf(name) {
		retain[state.Wanted(pool, m)] = true
		if state.Living(m) && !a.Replays(replay.DiskContentsUnknown) {
			retain[m.GetStatus().GetProvenGeneration()] = true // That revision says which file systems are on the machine's disks.
		}
	}
	oldest := len(all) - maxRevisions
	if !a.Replays(replay.ResizesFillHistory) {
		a.pruneResizes(pool, maxRevisions)
		retain[a.KeptForUndo(pool).GetGeneration()] = true
		all = slices.Collect(a.Revisions(name))
		oldest = oldestChange(all)
	}
	// Suppose that revision 5 is proven and retained, and revision 6 undid it by returning to 4. Then 6 must be retained too, or 5
	// would look like a valid target for the next undo. notUndone is the newest proven, retained generation (here 5) that no retained
	// undo has rolled back yet.
	var notUndone uint64
	for _, r := range all[:oldest] {
		switch {
		case r.GetUndo() != nil && r.GetUndo().GetTo() < notUndone && !a.Replays(replay.HistoryForgetsUndos):
			notUndone = r.GetUndo().GetTo()
		case !retain[r.GetGeneration()]:
			a.deleteRevision(r)
			continue
		}
		if r.GetProven() && retain[r.GetGeneration()] {
			notUndone = r.GetGeneration()
		}
	}
}

// oldestChange returns the index of the oldest among the latest maxRevisions revisions that changed more than the size, or 0.
func oldestChange(all []*provisionrv1.Revision) int {
	changes := 0
	for i := len(all) - 1; i > 0; i-- {
		if !state.SameButForSize(all[i-1], all[i]) {
			changes++
		}
		if changes == maxRevisions {
			return i
		}
	}
	return 0
}

// pruneResizes deletes the revisions that only changed the size, except for those in use and the latest keepLatest revisions. The
// preceding revision counts the deleted ones in its Resizes field.
func (a *applier) pruneResizes(pool *provisionrv1.Pool, keepLatest int) {
	used, all := a.generationsInUse(pool), slices.Collect(a.Revisions(pool.GetMetadata().GetName()))
	var lastRetained *provisionrv1.Revision
	for _, r := range all[:max(0, len(all)-keepLatest)] {
		isFirstProven := r.GetProven() && !lastRetained.GetProven()
		if lastRetained == nil || used[r.GetGeneration()] || isFirstProven || !state.SameButForSize(lastRetained, r) {
			lastRetained = r
			continue
		}
		a.deleteRevision(r)
		// Resizes counts only an unbroken sequence of generations directly after lastRetained.
		if !a.Replays(replay.ResizesFillHistory) && lastRetained.GetGeneration()+lastRetained.GetResizes()+1 == r.GetGeneration() {
			lastRetained = state.ShallowCopy(lastRetained)
			lastRetained.Resizes += r.GetResizes() + 1
			a.Put(lastRetained)
		}
	}
}

// generationsInUse returns the generations that a pool's machines have or are about to get.
func (a *applier) generationsInUse(pool *provisionrv1.Pool) map[uint64]bool {
	used := map[uint64]bool{pool.GetMetadata().GetGeneration(): true, state.Wanted(pool, nil): true}
	for m := range a.MachinesOf(pool.GetMetadata().GetName()) {
		if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE {
			used[state.Wanted(pool, m)], used[m.GetStatus().GetProvenGeneration()] = true, true
		}
	}
	return used
}

// deleteRevision drops a revision, with the values of secrets that only it used.
func (a *applier) deleteRevision(r *provisionrv1.Revision) {
	a.Delete(r)
	for _, name := range slices.Sorted(maps.Keys(r.GetSecrets())) {
		a.forgetValue(name, r.GetSecrets()[name])
	}
}
