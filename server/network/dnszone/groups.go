package dnszone

import (
	"cmp"
	"slices"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// maxCandidates is how many candidates a group keeps, so that losing one rarely requires a scan of all slots.
const maxCandidates = 4 * zone.MaxShared

// rankedSlot is a slot whose machine is ready. Its rank is a hash of its name.
type rankedSlot struct {
	rank uint64
	slot string
}

func compareByRank(a, b rankedSlot) int {
	return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.slot, b.slot))
}

// readyGroup selects the machines that the shared DNS name of a pool or role, such as web.provisionr.internal, resolves to. A large
// pool does not fit in one answer, so the name lists only the [zone.MaxShared] ready slots with the lowest ranks. The group also
// remembers the next-best slots, so that when a listed machine fails, its successor is known without scanning the pool.
type readyGroup struct {
	// best lists the ready slots with the lowest ranks in order, at most maxCandidates of them.
	best []rankedSlot
	// partial is true if there may be ready slots beyond best.
	partial bool
}

// shared returns the slots that the group's names list.
func (g *readyGroup) shared() []rankedSlot {
	if g == nil {
		return nil
	}
	return g.best[:min(len(g.best), zone.MaxShared)]
}

// set records whether a slot is ready. touched reports whether the shared name lists the slot, or listed it before. needsRebuild
// reports that too few candidates are left to determine the listed slots.
func (g *readyGroup) set(slot string, ready bool) (touched, needsRebuild bool) {
	s := rankedSlot{zone.Rank(slot), slot}
	at, present := slices.BinarySearchFunc(g.best, s, compareByRank)
	switch {
	case present && !ready:
		g.best = slices.Delete(g.best, at, at+1)
	case !present && ready && (at < len(g.best) || !g.partial):
		g.best = slices.Insert(g.best, at, s)
		if len(g.best) > maxCandidates {
			g.best, g.partial = g.best[:maxCandidates], true
		}
	case !present:
		// The slot ranks behind all candidates, or was not ready before either.
		return false, g.partial && len(g.best) < zone.MaxShared
	}
	return at < zone.MaxShared, g.partial && len(g.best) < zone.MaxShared
}
