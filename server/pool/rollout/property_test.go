package rollout_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
)

// machine is the actual state of a simulated machine, which the planner does not see.
type machine struct {
	// runs is the generation that its service was started with.
	runs uint64
	// broken says that it does not serve for a reason of its own.
	broken bool
}

// simulation is a pool whose machines follow the planned steps of a rollout. A rollout releases a generation (version of the spec) to
// machines, and grants each a turn, the permission to restart its service with that generation.
type simulation struct {
	rollout.Pool
	t        *rapid.T
	now      time.Time
	machines []machine
	// bad are the generations with which no service starts.
	bad map[uint64]bool
	// unhealthy makes the pool's checks fail.
	unhealthy bool
	// outage says that every machine fails a check for an outside reason, while its service runs.
	outage bool
	// unapproved counts the machines that got the newest generation without approval, and not as a correction.
	unapproved int
}

// applyPlan plans once and applies each step for which lost returns false. It reports whether the plan was empty.
func (w *simulation) applyPlan(lost func() bool) (idle bool) {
	plan := w.Plan(w.now)
	for _, s := range plan.Steps {
		if lost() {
			continue
		}
		switch s.Op {
		case rollout.Release:
			for i := range w.Slots {
				if len(s.Machines) == 0 || slices.Contains(s.Machines, w.Slots[i].Machine) {
					w.release(i)
				}
			}
			if len(s.Machines) == 0 {
				w.Settled = w.Generation
			}
		case rollout.Begin:
			w.begin(s)
		case rollout.End:
			w.slot(s.Machine).Turn = nil
		case rollout.Halt:
			w.Halted, w.FailedSlot = s.Reason, s.Slot
		case rollout.Resume:
			w.Halted, w.FailedSlot = "", ""
		case rollout.Done:
			w.Done = true
			clear(w.Unproven)
		case rollout.RunChecks:
			w.Health = rollout.Health{At: w.now, Why: map[bool]string{true: "no leader"}[w.unhealthy]}
		}
	}
	return len(plan.Steps) == 0
}

// release checks the pause and the approval at the moment when a machine gets the newest generation.
func (w *simulation) release(i int) {
	s := &w.Slots[i]
	corrects := !s.Ready && w.Unproven[w.machines[i].runs]
	switch {
	case s.Wanted == w.Generation:
	case w.Paused != "" && (!corrects || s.Failure.GetSince().AsTime().After(w.Since)):
		w.t.Fatalf("%s gets the paused generation %d, although no rollout had broken it", s.Name, w.Generation)
	case w.Policy.GetPause() && !w.Approved && !corrects:
		if w.unapproved++; w.unapproved > 1 {
			w.t.Fatalf("%s gets generation %d after its first wave, without approval", s.Name, w.Generation)
		}
	}
	s.Wanted = w.Generation
}

// begin grants a turn, and fails the test if that violates a pause, a halt, the health checks or the budget.
func (w *simulation) begin(s rollout.Step) {
	slot := w.slot(s.Machine)
	slot.Turn = &provisionrv1.Turn{Reason: s.Reason, Since: timestamppb.New(w.now), Deadline: timestamppb.New(s.Deadline)}
	pending := w.machines[slot.Index-1].runs != slot.Wanted && w.Unproven[slot.Wanted]
	if (w.Paused != "" || w.Halted != "") && (slot.Ready || pending) {
		w.t.Fatalf("%s gets a turn although the rollout is stopped: %s%s", slot.Name, w.Paused, w.Halted)
	}
	if !slot.Ready {
		return
	}
	if w.HasChecks && w.unhealthy && w.Health.Why != "" {
		w.t.Fatalf("%s is interrupted although the pool is not healthy", slot.Name)
	}
	missed := 0
	for _, other := range w.Slots {
		if other.Turn != nil || !other.Ready {
			missed++
		}
	}
	if missed > w.MaxUnavailable {
		w.t.Fatalf("%d machines do not serve once %s has its turn, with a budget of %d", missed, slot.Name, w.MaxUnavailable)
	}
}

func (w *simulation) slot(id string) *rollout.Slot {
	for i := range w.Slots {
		if w.Slots[i].Machine == id {
			return &w.Slots[i]
		}
	}
	w.t.Fatalf("no machine %s", id)
	return nil
}

// tick advances the simulation by a second: each machine applies its generation if it may, and reports its state.
func (w *simulation) tick() {
	for i := range w.Slots {
		s, m := &w.Slots[i], &w.machines[i]
		serves := !m.broken && !w.bad[m.runs]
		if m.runs != s.Wanted && (s.Turn != nil || !serves) {
			m.runs = s.Wanted
			serves = !m.broken && !w.bad[m.runs]
		}
		kind := step
		if serves && w.outage {
			serves, kind = false, check
		}
		s.Want = rollout.Want{}
		if m.runs != s.Wanted {
			s.Want = rollout.Want{Kind: rollout.InPlace, Reason: "restart"}
		}
		if serves != s.Ready {
			s.Ready, s.Down, s.Failure, s.Reported = true, false, nil, w.now
			if !serves {
				fail(s, kind, "it does not serve", w.now)
			}
		}
		s.AtRest = serves && m.runs == s.Wanted
		if s.AtRest && s.Proven != s.Wanted {
			s.Proven, s.ProvenAt, s.Reported = s.Wanted, w.now, w.now
		}
	}
	w.now = w.now.Add(time.Second)
}

// TestAnyHistory simulates random good and bad changes, machine failures, failing checks, pauses and lost steps. Every step must
// respect the budget, the pause and the approval. When the faults stop, all machines must reach the newest generation and the plan must
// become empty.
//
// Safeguard: In random sequences of changes and failures, no turn makes a rollout exceed maxUnavailable.
func TestAnyHistory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 7).Draw(t, "machines")
		w := &simulation{Pool: healthyPool(n), t: t, now: now, machines: make([]machine, n), bad: map[uint64]bool{}}
		w.MaxUnavailable, w.HasChecks = rapid.IntRange(1, 3).Draw(t, "budget"), rapid.Bool().Draw(t, "checks")
		for i := range w.machines {
			w.machines[i].runs = 1
		}
		w.Policy, w.Unproven = &provisionrv1.RolloutPolicy{Pause: rapid.Bool().Draw(t, "approval")}, map[uint64]bool{2: true}
		respecify := func(bad bool) {
			w.Generation++
			w.bad[w.Generation], w.Unproven[w.Generation], w.Since = bad, true, w.now
			w.Halted, w.Done, w.Approved, w.unapproved = "", false, false, 0
		}
		for range rapid.IntRange(0, 60).Draw(t, "moves") {
			switch at := rapid.IntRange(0, n-1).Draw(t, "at"); rapid.IntRange(0, 11).Draw(t, "event") {
			case 0:
				respecify(rapid.Bool().Draw(t, "bad"))
			case 1:
				w.machines[at].broken = true
			case 2:
				w.machines[at].broken = false
			case 3:
				w.unhealthy = !w.unhealthy
			case 4:
				w.now = w.now.Add(time.Minute)
			case 5:
				w.outage = !w.outage
			case 6:
				w.Paused = map[string]string{"": "a freeze"}[w.Paused]
			case 7:
				w.Approved = true
			}
			w.applyPlan(func() bool { return rapid.IntRange(0, 3).Draw(t, "lost") == 0 })
			w.tick()
		}
		// End all faults, and roll out a good generation.
		w.unhealthy, w.outage, w.Paused = false, false, ""
		for i := range w.machines {
			w.machines[i].broken = false
		}
		respecify(false)
		w.Approved = true
		quiet := 0
		for range 40 * n {
			if w.applyPlan(func() bool { return false }) {
				quiet++
			} else {
				quiet = 0
			}
			w.tick()
		}
		for _, s := range w.Slots {
			if !s.AtRest || s.Proven != w.Generation || s.Turn != nil {
				t.Fatalf("%s has generation %d of %d, at rest %v, turn %v: %s", s.Name, s.Proven, w.Generation, s.AtRest, s.Turn, fmt.Sprint(w.Plan(w.now)))
			}
		}
		if quiet < 3 {
			t.Fatalf("it does not rest: %v", w.Plan(w.now).Steps)
		}
	})
}
