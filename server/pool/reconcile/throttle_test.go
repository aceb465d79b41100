package reconcile

import (
	"testing"
	"time"
)

// The throttle limits the share of time that the control loop spends planning. It starts with saved credit, so the first pause is the
// minimum: twice the plan's duration. Once the credit is used up, the pause is restPerPlan times that duration. An urgent plan gets the
// minimum again.
func TestPlansTakeABoundedShareOfTime(t *testing.T) {
	const took = 20 * time.Millisecond
	var loop throttle
	now, rests := time.Unix(1e9, 0), []time.Duration{}
	for range 30 {
		rest := loop.restAfter(now, now.Add(took), false)
		now, rests = now.Add(took+rest), append(rests, rest)
	}
	if first, last := rests[0], rests[len(rests)-1]; first != 2*took || last != restPerPlan*took {
		t.Errorf("the first rest is %s and the last %s, want %s and %s", first, last, 2*took, restPerPlan*took)
	}
	if got := loop.restAfter(now, now.Add(took), true); got != 2*took {
		t.Errorf("the rest before an urgent plan is %s, want %s", got, 2*took)
	}
}
