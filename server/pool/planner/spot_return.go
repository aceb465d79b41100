package planner

import (
	"time"

	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

const (
	returnReason = "it fell back to on-demand capacity, and there is spot capacity again"
	// spotReturnRetryAfter is how long a pool waits after a failed attempt to return to spot capacity. It must be shorter than ForgetAfter,
	// because a new leader learns of the attempt only from the record of the abandoned machine.
	spotReturnRetryAfter = 30 * time.Minute
)

// mayReturnToSpot reports whether a slot may go back to spot capacity. When spot capacity is sold out, a slot (a position in a pool,
// such as web-2) can get a more expensive on-demand machine. After spot.returnAfter, the planner tries to launch a spot replacement
// beside that machine, which is the slot's holder.
//
// The return requires that no other change is in progress. If a change begins, planReplacement abandons the spot replacement.
func (p *planner) mayReturnToSpot(ps *poolState, s *slot) bool {
	atRest := ps.rollout.Settled == ps.rollout.Generation && !p.brakesOn(ps, nil).Stop(brake.ReturnToSpot)
	return s.BackToSpot && atRest && s.keepsName() && ps.undisturbed(s.holder)
}

// returnsWithReplacement reports whether a slot is returning to spot capacity, and its replacement is a spot machine or is not launched
// yet.
func (s *slot) returnsWithReplacement() bool {
	return s.returnsToSpot && (s.replacement.GetStatus().GetLaunch() == nil || state.IsSpot(s.replacement))
}

// planReturnToSpot plans a spot replacement for the first slot that may return. Machines return one at a time, because planReplacements
// calls it only while no other replacement is in progress in the pool.
func (ps *poolState) planReturnToSpot(p *planner) {
	var first *slot
	var lastAttempt time.Time
	for _, s := range ps.considered {
		if !s.returnsToSpot {
			continue
		}
		if first == nil {
			first = s
		}
		lastAttempt = later(lastAttempt, s.lastReplacementEnded())
	}
	if first == nil || !p.due(lastAttempt.Add(spotReturnRetryAfter)) || !ps.view.Budget.MayHandOver() || !ps.mayHandOver(first) {
		return
	}
	if open, next := rollout.Within(ps.rollout.Policy.GetWindows(), p.now); brake.Window.If(!open).Stop(brake.ReturnToSpot) {
		p.due(next) // Plan again when the next maintenance window opens.
		return
	}
	ps.makeReplacement(p, first.index)
}

// lastReplacementEnded returns when the slot's latest abandoned replacement ended, or zero. Such a machine is recognized by having been
// created after the holder.
func (s *slot) lastReplacementEnded() (at time.Time) {
	for _, m := range s.machines {
		if m.GetMetadata().GetCreated().AsTime().After(s.holder.GetMetadata().GetCreated().AsTime()) {
			at = later(at, m.GetStatus().GetSince().AsTime())
		}
	}
	return at
}
