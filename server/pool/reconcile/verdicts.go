package reconcile

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	// maxPostponed is how long a decision waits for overloaded servers. A dead machine must be noticed even if the overload persists.
	maxPostponed = 10 * time.Minute
	// reconsiderAfter is the longest time between two plans while verdicts wait.
	reconsiderAfter = 5 * time.Second
	// maxCounted caps how much of the time between two plans is counted as waiting, so that the wait does not expire while the leader
	// is frozen.
	maxCounted = 30 * time.Second
)

// postponed tracks the verdicts that wait while a server is overloaded ("behind"). A verdict is an action that is based only on a
// timeout, such as marking a machine unreachable. The delay may be the server's fault; if the machine reports in the meantime, the next
// plan omits the action.
type postponed struct {
	// waited is how long each verdict of the last plan has waited, by [planner.Action.Key].
	waited map[string]time.Duration
	// plannedAt is the time of the last plan.
	plannedAt time.Time
}

// postponeVerdicts removes from a plan the verdicts that have not waited for maxPostponed yet. It also removes new interruptions in the
// same pools, because the machine may really be down although the disruption budget counts it as available.
func (t *term) postponeVerdicts(s *state.Snapshot, plan *planner.Outcome, now time.Time) {
	before := t.postponed
	t.postponed = postponed{waited: map[string]time.Duration{}, plannedAt: now}
	poolOf := func(a planner.Action) string { return s.Machine(a.Machine).GetSpec().GetPool() }
	inDoubt := map[string]bool{}
	plan.Actions = slices.DeleteFunc(plan.Actions, func(a planner.Action) bool {
		if !t.isVerdict(s, a, now) {
			return false
		}
		waited, known := before.waited[a.Key()]
		if known {
			waited += min(now.Sub(before.plannedAt), maxCounted)
		}
		t.postponed.waited[a.Key()] = waited
		inDoubt[poolOf(a)] = true
		return waited < maxPostponed
	})
	plan.Actions = slices.DeleteFunc(plan.Actions, func(a planner.Action) bool { return beginsTurn(a) && inDoubt[poolOf(a)] })
	if len(t.postponed.waited) > 0 {
		plan.Wake = times.Earliest(plan.Wake, now.Add(reconsiderAfter))
	}
}

// beginsTurn reports whether an action interrupts a machine at the expense of its pool's budget.
func beginsTurn(a planner.Action) bool {
	newReboot := a.Op == planner.Reboot && !a.Deadline.IsZero()
	return a.Op == planner.BeginTurn || newReboot || a.InTurn || a.Phase.GetInTurn()
}

// isVerdict reports whether an action blames a machine for a disconnected agent or a missed deadline. Repairs are not included, because
// the planner itself postpones them while the list of sessions is incomplete.
func (t *term) isVerdict(s *state.Snapshot, a planner.Action, now time.Time) bool {
	switch a.Op {
	case planner.Steer:
		return a.Steer.GetHalted() != "" && onlyLate(a.Steer.GetFailure())
	case planner.Undo:
		return onlyLate(a.Undo.GetFailure())
	case planner.Move, planner.Fail:
		if known := t.Machines[a.Machine]; known != nil && !known.DownSince.IsZero() {
			return false // Its provider says that it is not running.
		}
		return movesForLateness(s, s.Machine(a.Machine), a.Phase.GetTo(), now)
	}
	return false
}

// onlyLate reports whether the failure that stops a rollout could go away with more time. f may be nil.
func onlyLate(f *provisionrv1.Failure) bool {
	return f == nil || f.GetKind() == provisionrv1.FailureKind_FAILURE_KIND_SILENT || poolview.SeverityOf(f) == poolview.Starting
}

// movesForLateness reports whether a machine enters a phase because it is silent or has missed a deadline.
func movesForLateness(s *state.Snapshot, m *provisionrv1.Machine, to provisionrv1.Phase, now time.Time) bool {
	status := m.GetStatus()
	silent := status.GetPhase() == provisionrv1.Phase_PHASE_UNREACHABLE
	passed := func(deadline *timestamppb.Timestamp) bool { return deadline != nil && !deadline.AsTime().After(now) }
	switch to {
	// The phase does not change.
	case status.GetPhase():
		return false
	case provisionrv1.Phase_PHASE_UNREACHABLE:
		return true
	case provisionrv1.Phase_PHASE_FAILED, provisionrv1.Phase_PHASE_DEGRADED:
		return !silent && (passed(status.GetDeadline()) || passed(status.GetReboot().GetDeadline()))
	case provisionrv1.Phase_PHASE_TERMINATING:
		replacement := s.Slot(m.GetSpec().GetSlot()).GetHeir() == m.GetMetadata().GetName()
		// An unreachable replacement is being given up, although nobody has deleted it.
		return silent && replacement && m.GetMetadata().GetDeleted() == nil
	}
	return false
}
