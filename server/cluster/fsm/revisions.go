package fsm

import (
	"maps"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// maxRevisions is how many changes of a pool are kept, in addition to those in use. Resizes are kept among as many latest generations.
const maxRevisions = 20

// forgetRevisions drops the oldest revisions beyond the bound. It keeps those in use, those that an undo would go back to, and the
// first, which shows whether the pool was created with the first release's defaults.
func (a *applier) forgetRevisions(pool *provisionrv1.Pool) {
	name := pool.GetMetadata().GetName()
	all := slices.Collect(a.Revisions(name))
	if len(all) <= maxRevisions {
		return
	}
	kept := map[uint64]bool{1: true, state.Wanted(pool, nil): true, a.LastProven(name, 0).GetGeneration(): true}
	for m := range a.MachinesOf(name) {
		kept[state.Wanted(pool, m)] = true
		if state.Living(m) && a.FeatureLevel() >= state.LevelMounts {
			kept[m.GetStatus().GetProvenGeneration()] = true // It says what its disks hold.
		}
	}
	oldest := len(all) - maxRevisions
	if a.FeatureLevel() >= state.LevelBrakes {
		a.forgetResizes(pool, maxRevisions)
		kept[a.KeptForUndo(pool).GetGeneration()] = true
		all = slices.Collect(a.Revisions(name))
		oldest = oldestChange(all)
	}
	var unmarked uint64 // The newest proven generation that stays without an undo to say that it was taken back.
	for _, r := range all[:oldest] {
		switch {
		case r.GetUndo() != nil && r.GetUndo().GetTo() < unmarked && a.FeatureLevel() >= state.LevelUndone:
			unmarked = r.GetUndo().GetTo()
		case !kept[r.GetGeneration()]:
			a.deleteRevision(r)
			continue
		}
		if r.GetProven() && kept[r.GetGeneration()] {
			unmarked = r.GetGeneration()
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

// forgetResizes drops the revisions that only changed the size, unless they are in use or among the latest spared ones.
func (a *applier) forgetResizes(pool *provisionrv1.Pool, spared int) {
	used, all := a.generationsInUse(pool), slices.Collect(a.Revisions(pool.GetMetadata().GetName()))
	var kept *provisionrv1.Revision
	for _, r := range all[:max(0, len(all)-spared)] {
		if kept == nil || used[r.GetGeneration()] || r.GetProven() && !kept.GetProven() || !state.SameButForSize(kept, r) {
			kept = r
			continue
		}
		a.deleteRevision(r)
		if a.FeatureLevel() >= state.LevelBrakes && kept.GetGeneration()+kept.GetResizes()+1 == r.GetGeneration() {
			kept = state.ShallowCopy(kept)
			kept.Resizes += r.GetResizes() + 1
			a.Put(kept)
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
