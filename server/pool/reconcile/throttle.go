package reconcile

import "time"

const (
	// restBetweenPlans is the minimum pause between plans, which batches changes.
	restBetweenPlans = 10 * time.Millisecond
	// restPerPlan is how many times its own duration a plan costs in rest, so that plans take 2.5% of a core while much changes.
	restPerPlan = 40
	// restSaved is how much earlier rest counts, so that a few slow plans delay nothing.
	restSaved = 10 * time.Second
	// longRest limits the pause, and with it the delay of a decision.
	longRest = 2 * time.Second
)

// throttle bounds the time that the loop spends planning. The zero value is ready.
type throttle struct {
	// rested is when all plans so far are paid for.
	rested time.Time
}

// restAfter returns the pause after a plan that began at start and has ended now. It is short if urgent is set, because actions wait
// that only the next plan can start.
func (t *throttle) restAfter(start, now time.Time, urgent bool) time.Duration {
	took := now.Sub(start)
	owed := min(max(t.rested.Sub(start), -restSaved)+restPerPlan*took, longRest)
	t.rested = now.Add(owed)
	if urgent {
		owed = 0
	}
	return max(restBetweenPlans, min(2*took, longRest), owed)
}
