package workflow

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// maxParallel bounds the machines that one operation queries at a time.
const maxParallel = 64

// target is the subject of a workflow's wait step: a pool or, if pool is empty, the machine with the given ID. The operations
// [awaitReady] and [awaitCheck] poll a target until it is ready or passes a health check.
type target struct{ pool, machine string }

// machineIDs returns the machines of the target now.
func (t target) machineIDs(s *state.Snapshot) []string {
	if t.pool == "" {
		return []string{t.machine}
	}
	var ids []string
	for slot := range s.SlotsOf(t.pool) {
		if slot.GetHolder() != "" {
			ids = append(ids, slot.GetHolder())
		}
	}
	return ids
}

// whyNotReady returns why the target is not ready according to the state, or "". final is set if it is pointless to wait any longer.
func (t target) whyNotReady(x *executor, goal *poolview.Goal) (problem string, final bool) {
	s := x.Store.Read()
	if t.pool == "" {
		switch status := s.Machine(t.machine).GetStatus(); {
		case status.GetPhase() != provisionrv1.Phase_PHASE_READY:
			return joinReasons(state.PhaseName(status.GetPhase()), status.GetReason()), false
		case status.GetReboot() != nil:
			return "rebooting", false
		}
		return "", false
	}
	verdict := x.statuses.Verdict(s, *goal, time.Now())
	goal.Generation = cmp.Or(verdict.GetEndedBy(), goal.Generation) // The step is about the pool, whatever its generation.
	if verdict.GetResult() == poolview.Reached {
		return "", false
	}
	// Runs also use this step to wait for a repair, so failing machines do not end the wait. A halted rollout ends it only after
	// StallAfter, because a fix from an earlier step may need time to take effect.
	stall := findings.Condition(verdict.GetConditions(), poolview.Stalled).GetReason()
	halted := stall == provisionrv1.ConditionReason_CONDITION_REASON_HALTED && time.Since(goal.Started) >= poolview.StallAfter
	refused := stall == provisionrv1.ConditionReason_CONDITION_REASON_LOSS_REFUSED && verdict.GetResult() == poolview.Halted
	givesUp := (halted || refused) && goal.Condition != poolview.Available
	return verdict.GetMessage(), givesUp || verdict.GetResult() == poolview.Deleted
}

// settledGoal returns the condition to wait for: that a pool has finished rolling out a generation. Generation 0 means the current one.
func (x *executor) settledGoal(s *state.Snapshot, pool string, generation uint64) poolview.Goal {
	goal := poolview.NewGoal(s, pool, generation, time.Now())
	goal.Connected = x.Agents.HasSession
	if x.NewHasher != nil {
		goal.DesiredHash = x.NewHasher()
	}
	return goal
}

// blocksDeletionIn reports whether the deletion of one of the pool's machines is waiting for this run or a parent run. The run must not wait for
// that pool to settle, because each would wait for the other.
func (x *executor) blocksDeletionIn(s *state.Snapshot, pool string) bool {
	root := x.run
	for root.GetParent() != "" {
		root = s.Run(root.GetParent())
	}
	for m := range s.MachinesOf(pool) {
		// The keys of later attempts begin with that of the first.
		if findings.Leaves(m) && strings.HasPrefix(root.GetKey(), state.LeavingKey(m.GetMetadata().GetName(), m.GetStatus().GetSince().AsTime())) {
			return true
		}
	}
	return false
}

// mapParallel maps items through f concurrently.
func mapParallel[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	var group errgroup.Group
	group.SetLimit(maxParallel)
	for i, item := range items {
		group.Go(func() error {
			results[i] = f(item)
			return nil
		})
	}
	_ = group.Wait() // Nothing returns an error.
	return results
}

// await polls check until it returns no problem or a final one. It reports other problems as progress. The planner enforces the
// timeout.
func (x *executor) await(ctx context.Context, check func() (problem string, final bool)) outcome {
	for {
		problem, final := check()
		if problem == "" || final {
			return outcome{problem: clip(problem)}
		}
		x.report(ctx, outcome{problem: clip(problem)})
		if !times.Sleep(ctx, retryInterval) {
			return outcome{}
		}
	}
}

// awaitGenerations waits until each pool has finished rolling out the generation (version of its spec) that generations maps it to. It
// fails as soon as one of these rollouts cannot finish.
func (x *executor) awaitGenerations(ctx context.Context, generations map[string]uint64) outcome {
	var goals []poolview.Goal
	for _, pool := range slices.Sorted(maps.Keys(generations)) {
		s := x.Store.Read()
		goal := x.settledGoal(s, pool, generations[pool])
		if x.blocksDeletionIn(s, pool) {
			goal.Condition = poolview.UpToDate
		}
		goals = append(goals, goal)
	}
	return x.await(ctx, func() (first string, final bool) {
		for _, goal := range goals {
			switch verdict := x.statuses.Verdict(x.Store.Read(), goal, time.Now()); verdict.GetResult() {
			case poolview.Reached:
			case poolview.Undecided:
				first = cmp.Or(first, verdict.GetMessage())
			default:
				return verdict.GetMessage(), true
			}
		}
		return first, false
	})
}

// awaitReady is an operation that waits until the target is ready and passes its proofs. If soak is set, the target must then stay
// ready for that long and pass its proofs again.
type awaitReady struct {
	target
	soak time.Duration
}

func (a awaitReady) execute(ctx context.Context, x *executor) outcome {
	s := x.Store.Read()
	goal := x.settledGoal(s, a.pool, 0)
	if a.pool != "" && (s.Machine(a.machine).GetSpec().GetPool() == a.pool || x.blocksDeletionIn(s, a.pool)) {
		goal.Condition = poolview.Available // The pool cannot settle before this run goes on.
	}
	return x.await(ctx, func() (string, bool) {
		if problem, final := a.verify(ctx, x, &goal); problem != "" || a.soak == 0 {
			return problem, final
		}
		x.report(ctx, outcome{problem: "must stay ready for " + a.soak.String()})
		for end := time.Now().Add(a.soak); time.Now().Before(end) && times.Sleep(ctx, retryInterval); {
			if problem, final := a.whyNotReady(x, &goal); problem != "" {
				return problem, final
			}
		}
		return a.verify(ctx, x, &goal)
	})
}

// verify reruns the proofs on the target's machines, and returns the reason why the target is not ready, or "".
func (a awaitReady) verify(ctx context.Context, x *executor, goal *poolview.Goal) (problem string, final bool) {
	failures := mapParallel(a.machineIDs(x.Store.Read()), func(id string) string {
		if a.pool != "" && !state.Living(x.Store.Read().Machine(id)) {
			return "" // There are no proofs to rerun. whyNotReady decides whether the pool needs this machine.
		}
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		return cmp.Or(outcomeOf(x.Agents.Verify(ctx, id)).problem, whyNotConverged(x.Store.Read().Machine(id)))
	})
	if problem, final = a.whyNotReady(x, goal); final {
		return problem, true
	}
	return cmp.Or(cmp.Or(failures...), problem), false
}

// awaitCheck waits until a check passes on the target.
type awaitCheck struct {
	target
	check *provisionrv1.Check
}

func (a awaitCheck) execute(ctx context.Context, x *executor) outcome {
	checks := []*provisionrv1.Check{a.check}
	questions := state.ChecksForAgent(checks)
	ask := &agentv1.Ask{Kind: &agentv1.Ask_Examine{Examine: &agentv1.Examine{Checks: questions}}}
	return x.await(ctx, func() (string, bool) {
		s := x.Store.Read()
		answers := mapParallel(a.machineIDs(s), func(id string) *rollout.Answer {
			answer, _ := x.ask(ctx, id, state.MaxCheckDuration(questions), ask) // A missing answer is judged below.
			return &rollout.Answer{Machine: s.Machine(id).GetSpec().GetSlot(), Asked: questions, Result: answer.GetExamination()}
		})
		if len(answers) == 0 {
			return "pool " + a.pool + " has no machines", false
		}
		return rollout.Judge(checks, answers), false
	})
}
