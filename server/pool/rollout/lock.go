package rollout

import (
	"cmp"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/waveplan"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

// awaitLock delays the rollout of a generation (version of the pool's spec) until one of the pool's machines has resolved its package
// lock, the list of exact package versions. released are the slots that already have the generation, and others the rest.
//
// Resolving needs a machine with the new operating system, architecture and apt settings. If there is none, as after a change from
// Debian 12 to 13, the generation is released to a single slot, whose machine can then resolve the lock.
func (w *planner) awaitLock(released, others []Slot) {
	w.recordWait(forLock, "", "the packages of generation %d must be resolved first", w.Generation)
	canResolve := func(s Slot) bool {
		return s.Holder != nil && state.SamePlatform(w.Unresolved, s.Holder.GetSpec()) && !w.OtherAptSettings[s.Wanted]
	}
	if len(released) > 0 || w.Brakes("").Stop(brake.Release) || slices.ContainsFunc(w.Slots, canResolve) || !w.askLast() {
		return
	}
	others = slices.DeleteFunc(others, func(s Slot) bool { return s.Machine == "" || s.heldAgainst(brake.Converge) })
	w.sort(others)
	// Prefer a machine whose agent is connected, then one that is out of service anyway, then one that is already a canary.
	slices.SortStableFunc(others, func(a, b Slot) int {
		return cmp.Or(trueLast(a.Silent, b.Silent), trueLast(a.Works(), b.Works()), trueLast(w.inEarlyWave(b), w.inEarlyWave(a)))
	})
	if len(others) > 0 {
		w.releaseTo([]string{others[0].Machine})
	}
}

// firstWaveIncomplete reports whether a generation has only gone to the machine that resolved it, although its first wave is larger or
// is the whole pool.
func (w *planner) firstWaveIncomplete(released int) bool {
	return w.HasPackageLock && released == 1 && (len(w.Slots) == 1 || waveplan.UpTo(w.Policy.GetWaves(), len(w.Slots), 0) > 1)
}

// undoUnresolved undoes a generation whose packages cannot be resolved, if the pool asks for that, and reports whether it did. Other
// pools need no halt: the generation goes no further, and continues by itself once it resolves.
func (w *planner) undoUnresolved() bool {
	if !w.Undo || w.Unresolved == nil || w.LockFailure == "" || !w.due(w.Since.Add(failureGrace)) {
		return false
	}
	w.step(Step{Op: Undo, Reason: "its packages cannot be resolved: " + w.LockFailure})
	return true
}
