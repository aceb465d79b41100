package planner_test

import (
	"fmt"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/reconcile/planner"
	"github.com/provisionr/provisionr/server/state"
)

func TestAgentsThatBackOffAreNotPlannedAgain(t *testing.T) {
	view, _ := crowd(t, 1, 50, func(*provisionrv1.Machine) {})
	tracker := planner.NewTracker(func(_, _ *state.Snapshot) (map[string]bool, bool) { return nil, false })
	tracker.Ensured, tracker.Audit = view.Ensured, func(difference string) { t.Error(difference) }
	now := epoch
	plan := func(agents int, complete bool) planner.Outcome {
		connected := map[string]bool{}
		for i := range agents {
			connected[fmt.Sprintf("m-p0-%d", i+1)] = true
		}
		tracker.ObserveSessions(connected, complete)
		now = now.Add(time.Second)
		return tracker.Plan(view, now)
	}
	plan(0, false)
	plan(3, true)
	if got := plan(4, true).Slots; got != 5 {
		t.Errorf("one return planned %d slots, want its own and the 4 that it proves", got)
	}
	if plan(3, true); !tracker.Presence["m-p0-4"].BacksOff {
		t.Error("an agent that leaves while most are away gets no time to back off")
	}
	now = now.Add(time.Hour)
	if got := len(plan(3, true).Actions); got < 47 {
		t.Errorf("%d actions, want one for each of the 47 that stayed away", got)
	}
}
