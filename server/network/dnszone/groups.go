package dnszone

import (
	"cmp"
	"slices"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// maxCandidates is how many candidates a group keeps, so that losing one rarely requires a scan of all slots.
const maxCandidates = 4 * zone.MaxShared

// rankedSlot is a slot whose machine may be listed. Its rank is a hash of its name.
type rankedSlot struct {
	standing poolview.Standing
	rank     uint64
	slot     string
}

// compareSlots orders slots by descending standing, and then by rank.
func compareSlots(a, b rankedSlot) int {
	return cmp.Or(cmp.Compare(b.standing, a.standing), cmp.Compare(a.rank, b.rank), cmp.Compare(a.slot, b.slot))
}

// readyGroup selects the machines that the shared DNS name of a pool or role, such as web.provisionr.internal, resolves to: those of the
// best [poolview.Standing]. A large pool does not fit in one answer, so the name lists only the [zone.MaxShared] of them with the lowest
// ranks. The group also remembers the next-best slots, so that when a listed machine fails, its successor is known without scanning the
// pool.
type readyGroup struct {
	// best lists the first slots in the order of compareSlots, at most maxCandidates of them.
	best []rankedSlot
	// partial is true if there may be further candidates beyond best.
	partial bool
}

// shared returns the slots that the group's names list.
func (g *readyGroup) shared() []rankedSlot {
	if g == nil {
		return nil
	}
	n := 0
	for n < min(len(g.best), zone.MaxShared) && g.best[n].standing.Listed(g.best[0].standing) {
		n++
	}
	return g.best[:n]
}

// set records the standing of a slot. touched is false only if the shared name neither lists the slot nor listed it before. needsRebuild
// reports that too few candidates are left to determine the listed slots.
func (g *readyGroup) set(slot string, standing poolview.Standing) (touched, needsRebuild bool) {
	at := slices.IndexFunc(g.best, func(s rankedSlot) bool { return s.slot == slot })
	touched = at >= 0 && at < zone.MaxShared
	if at < 0 || g.best[at].standing != standing {
		if at >= 0 {
			g.best = slices.Delete(g.best, at, at+1)
		}
		touched = g.add(slot, standing) || touched
	}
	return touched, g.partial && len(g.best) < zone.MaxShared
}

// add records the standing of a slot that is not among the candidates, and reports whether the shared name may list it.
func (g *readyGroup) add(slot string, standing poolview.Standing) bool {
	if standing == poolview.Unlisted {
		return false
	}
	s := rankedSlot{standing, zone.Rank(slot), slot}
	at, _ := slices.BinarySearchFunc(g.best, s, compareSlots)
	// Slots that were dropped may rank between the last candidate and this one.
	if at == len(g.best) && g.partial {
		return false
	}
	if g.best = slices.Insert(g.best, at, s); len(g.best) > maxCandidates {
		g.best, g.partial = g.best[:maxCandidates], true
	}
	return at < zone.MaxShared
}
