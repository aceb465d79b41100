package reconcile

import "time"

const (
	// restBetweenPlans is the minimum pause between plans, which batches changes.
	restBetweenPlans = 10 * time.Millisecond
	// restPerPlan is the ratio of idle time to planning time, which limits planning to about 2.5% of a core.
	restPerPlan = 40
	// restSaved is how much idle time can be saved up as credit, so that a few slow plans cause no delay.
	restSaved = 10 * time.Second
	// longRest limits the pause, and with it the delay of a decision.
	longRest = 2 * time.Second
)

// throttle limits the CPU time that the loop spends planning, like a token bucket. For example, a plan of 20 ms requires 800 ms of idle
// time, which is taken from the saved credit first. The zero value is ready to use.
type throttle struct {
	// rested is when the idle time required by all plans so far ends. A time in the past represents credit.
	rested time.Time
}

// restAfter returns how long to pause after a plan that ran from start until now. urgent means that some actions are waiting for the
// next plan; the pause then ignores the idle time that is owed.
func (t *throttle) restAfter(start, now time.Time, urgent bool) time.Duration {
	took := now.Sub(start)
	owed := min(max(t.rested.Sub(start), -restSaved)+restPerPlan*took, longRest)
	t.rested = now.Add(owed)
	if urgent {
		owed = 0
	}
	return max(restBetweenPlans, min(2*took, longRest), owed)
}
