package planner

import (
	"time"

	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
)

const (
	returnReason = "it fell back to on-demand capacity, and there is spot capacity again"
	// spotReturnRetryAfter is how long a pool waits after a failed attempt to return to spot capacity. It must be shorter than ForgetAfter,
	// because a new leader learns of the attempt only from the record of the abandoned machine.
	spotReturnRetryAfter = 30 * time.Minute
)

// mayReturnToSpot reports whether a slot's machine, which fell back to on-demand capacity, may be replaced by a spot machine. It must have
// run for spot.returnAfter, and no other change may be in progress. If this stops being true, the spot replacement is abandoned.
func (p *planner) mayReturnToSpot(ps *poolState, s *slot) bool {
	atRest := ps.rollout.Settled == ps.rollout.Generation && ps.rollout.Halted == "" && !p.Snapshot.Paused(ps.pool)
	return s.BackToSpot && atRest && s.keepsName() && ps.undisturbed(s.holder)
}

// returnsWithReplacement reports whether a slot's replacement is of use for its return: it is a spot machine, or has yet to be launched as
// one.
func (s *slot) returnsWithReplacement() bool {
	return s.returnsToSpot && (s.replacement.GetStatus().GetLaunch() == nil || state.IsSpot(s.replacement))
}

// planReturnToSpot plans a spot replacement for the first slot that may return. It is called only while the pool has no replacement and no former
// holder, so machines return one at a time.
func (ps *poolState) planReturnToSpot(p *planner) {
	var first *slot
	var tried time.Time
	for _, s := range ps.considered {
		if !s.returnsToSpot {
			continue
		}
		if first == nil {
			first = s
		}
		tried = later(tried, s.lastReplacementEnded())
	}
	if first == nil || !p.due(tried.Add(spotReturnRetryAfter)) || !ps.view.Budget.MayHandOver() || !ps.mayHandOver(p, first) {
		return
	}
	if open, next := rollout.Within(ps.rollout.Policy.GetWindows(), p.now); !open {
		p.due(next)
		return
	}
	ps.makeReplacement(p, first.index)
}

// lastReplacementEnded returns when the slot last lost a machine that was younger than its holder, or zero.
func (s *slot) lastReplacementEnded() (at time.Time) {
	for _, m := range s.machines {
		if m.GetMetadata().GetCreated().AsTime().After(s.holder.GetMetadata().GetCreated().AsTime()) {
			at = later(at, m.GetStatus().GetSince().AsTime())
		}
	}
	return at
}
