package rollout

import (
	"cmp"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/waveplan"
	"github.com/provisionr/provisionr/server/state"
)

// awaitLock withholds a generation until its package lock (the exact package versions) has been resolved by a machine. If no machine
// has the operating system, architecture and apt settings needed for that, the generation is released to a single slot. released are
// the slots that already have the generation, and others the rest.
func (w *planner) awaitLock(released, others []Slot) {
	w.recordWait(forLock, "", "the packages of generation %d must be resolved first", w.Generation)
	canResolve := func(s Slot) bool {
		return s.Holder != nil && state.SamePlatform(w.Unresolved, s.Holder.GetSpec()) && !w.OtherAptSettings[s.Wanted]
	}
	if len(released) > 0 || w.Paused != "" || slices.ContainsFunc(w.Slots, canResolve) {
		return
	}
	others = slices.DeleteFunc(others, func(s Slot) bool { return s.Machine == "" || s.Hold != nil })
	w.sort(others)
	slices.SortStableFunc(others, func(a, b Slot) int {
		return cmp.Or(trueLast(a.Silent, b.Silent), trueLast(a.Works(), b.Works()), trueLast(w.inEarlyWave(b), w.inEarlyWave(a)))
	})
	if len(others) > 0 {
		w.releaseTo([]string{others[0].Machine})
	}
}

// firstWaveIncomplete reports whether a generation has only gone to the machine that resolved it, although its first wave is larger or
// is the whole pool.
func (w *planner) firstWaveIncomplete(has int) bool {
	return w.Locked && has == 1 && (len(w.Slots) == 1 || waveplan.UpTo(w.Policy.GetWaves(), len(w.Slots), 0) > 1)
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
