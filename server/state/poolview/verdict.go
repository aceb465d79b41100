package poolview

import (
	"cmp"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Short names of the results of a wait.
const (
	Reached    = provisionrv1.WaitResult_WAIT_RESULT_REACHED
	Halted     = provisionrv1.WaitResult_WAIT_RESULT_HALTED
	RolledBack = provisionrv1.WaitResult_WAIT_RESULT_ROLLED_BACK
	Superseded = provisionrv1.WaitResult_WAIT_RESULT_SUPERSEDED
	Deleted    = provisionrv1.WaitResult_WAIT_RESULT_DELETED
	// Undecided means that the wait should continue. If the caller's timeout has expired, it is the final result.
	Undecided = provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT
)

// resumesWithin is how long a wait gives a cluster that was restored from a snapshot to resume by itself. The caller's change may have
// removed the last difference between the snapshot and the machines.
const resumesWithin = 10 * time.Second

// Goal describes what a caller waits for: that a pool meets a condition at a generation.
type Goal struct {
	Pool, UID  string
	Generation uint64
	// Condition is Available, UpToDate or Settled.
	Condition provisionrv1.ConditionType
	// Started is when the wait began.
	Started time.Time
	// Connected reports whether a machine's agent has a session. If it is nil, all count as connected.
	Connected func(machineID string) bool
	// DesiredHash returns the hash of a machine's desired state. If it is nil, only generations are compared.
	DesiredHash func(s *state.Snapshot, machineID string) string
}

// NewGoal returns the goal that the named pool becomes Settled at a generation, or at its current generation if that is 0. The goal
// includes the pool's UID, so a later pool of the same name does not meet it.
func NewGoal(s *state.Snapshot, pool string, generation uint64, now time.Time) Goal {
	meta := s.Pool(pool).GetMetadata()
	return Goal{Pool: pool, UID: meta.GetUid(), Generation: cmp.Or(generation, meta.GetGeneration()), Condition: Settled, Started: now}
}

// Verdict evaluates a goal and returns the current result of waiting for it, which is [Undecided] if the wait should continue.
func (st *Statuses) Verdict(s *state.Snapshot, goal Goal, now time.Time) *provisionrv1.WaitResponse {
	out := &provisionrv1.WaitResponse{Uid: goal.UID, Generation: goal.Generation, Started: timestamppb.New(goal.Started)}
	respond := func(result provisionrv1.WaitResult, format string, args ...any) *provisionrv1.WaitResponse {
		out.Result, out.Message = result, fmt.Sprintf(format, args...)
		return out
	}
	p := s.Pool(goal.Pool)
	if p == nil || p.GetMetadata().GetUid() != goal.UID {
		return respond(Deleted, "pool %s has been deleted", goal.Pool)
	}
	view, census := st.view(s, p)
	out.Conditions, out.Failure = view.survey(census, goal).conditions(now)
	wanted, stalled := findings.Condition(out.Conditions, goal.Condition), findings.Condition(out.Conditions, Stalled)

	switch outcome := Outcome(s, p, goal.Generation); {
	case wanted.GetReason() == poolDeleting:
		return respond(Deleted, "pool %s has been deleted", goal.Pool)
	case outcome.GetEndedBy() != 0 && goal.Condition != Available: // A pool is available with any generation.
		out.EndedBy, out.Failure = outcome.GetEndedBy(), outcome.GetFailure()
		if outcome.GetState() == provisionrv1.OutcomeState_OUTCOME_STATE_ROLLED_BACK {
			return respond(RolledBack, "%s", outcome.GetMessage())
		}
		return respond(Superseded, "%s", outcome.GetMessage())
	case wanted.GetStatus():
		out.Failure = nil
		return respond(Reached, "pool %s is ready: %s", goal.Pool, wanted.GetMessage())
	case s.Recovering():
		result := Undecided
		if s.Cluster().GetRecovery().GetCompared() && now.Sub(goal.Started) >= resumesWithin {
			result = Halted
		}
		return respond(result, "pool %s waits: %s", goal.Pool, state.RecoveryWait)
	case stalled.GetReason() == rolloutHalted:
		return respond(Halted, "%s", stalled.GetMessage())
	case stalled.GetReason() == lossRefused:
		return respond(Halted, "pool %s waits for `%s`: %s", goal.Pool, stalled.GetCommand(), stalled.GetMessage())
	case stalled.GetStatus() && now.Sub(goal.Started) >= StallAfter: // The caller may have fixed the cause just before the wait.
		return respond(Halted, "pool %s is not becoming ready; the servers keep retrying: %s", goal.Pool, stalled.GetMessage())
	}
	return respond(Undecided, "pool %s is not ready yet: %s", goal.Pool, wanted.GetMessage())
}
