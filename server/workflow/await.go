package workflow

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
)

// maxParallel bounds the machines that one operation queries at a time.
const maxParallel = 64

// target is a pool or, if pool is empty, one machine by id.
type target struct{ pool, machine string }

// ids returns the machines of the target now.
func (t target) ids(s *state.Snapshot) []string {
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

// unready returns why the target is not ready according to the state, or "".
func (t target) unready(x *executor) string {
	s := x.Store.Read()
	if t.pool == "" {
		switch status := s.Machine(t.machine).GetStatus(); {
		case status.GetPhase() != provisionrv1.Phase_PHASE_READY:
			return joinReasons(state.PhaseName(status.GetPhase()), status.GetReason())
		case status.GetReboot() != nil:
			return "rebooting"
		}
		return ""
	}
	pool := s.Pool(t.pool)
	if pool == nil {
		return "pool " + t.pool + " no longer exists"
	}
	obstacle, _ := x.statuses.Await(s, pool, pool.GetMetadata().GetGeneration())
	return obstacle
}

// parallel maps items through f concurrently.
func parallel[T, R any](items []T, f func(T) R) []R {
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

// await polls until obstacle returns "", and reports what it returns meanwhile. The planner enforces the timeout.
func (x *executor) await(ctx context.Context, obstacle func() string) outcome {
	for {
		problem := obstacle()
		if problem == "" {
			return outcome{}
		}
		x.report(ctx, outcome{problem: clip(problem)})
		if !times.Sleep(ctx, retryInterval) {
			return outcome{}
		}
	}
}

// awaitGenerations waits until each pool is ready with a generation. It fails once one of them is halted, rolled back or superseded.
func (x *executor) awaitGenerations(ctx context.Context, generations map[string]uint64) (out outcome) {
	x.await(ctx, func() (first string) {
		s := x.Store.Read()
		for _, name := range slices.Sorted(maps.Keys(generations)) {
			obstacle, final := "pool "+name+" no longer exists", true
			if pool := s.Pool(name); pool != nil {
				obstacle, final = x.statuses.Await(s, pool, generations[name])
			}
			if final {
				out = outcomeOf(errs.New(errs.Conflict, "%s", obstacle))
				return ""
			}
			first = cmp.Or(first, obstacle)
		}
		return first
	})
	return out
}

// awaitReady waits until the target is ready with fresh proofs, stays ready for the soak time, and proves itself again after it.
type awaitReady struct {
	target
	soak time.Duration
}

func (a awaitReady) execute(ctx context.Context, x *executor) outcome {
	return x.await(ctx, func() string {
		if problem := a.verify(ctx, x); problem != "" || a.soak == 0 {
			return problem
		}
		x.report(ctx, outcome{problem: "must stay ready for " + a.soak.String()})
		for end := time.Now().Add(a.soak); time.Now().Before(end) && times.Sleep(ctx, retryInterval); {
			if problem := a.unready(x); problem != "" {
				return problem
			}
		}
		return a.verify(ctx, x)
	})
}

func (a awaitReady) verify(ctx context.Context, x *executor) string {
	failures := parallel(a.ids(x.Store.Read()), func(id string) string {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		return cmp.Or(outcomeOf(x.Agents.Verify(ctx, id)).problem, stillHeld(x.Store.Read().Machine(id)))
	})
	return cmp.Or(cmp.Or(failures...), a.unready(x))
}

// awaitCheck waits until a check passes on the target.
type awaitCheck struct {
	target
	check *provisionrv1.Check
}

func (a awaitCheck) execute(ctx context.Context, x *executor) outcome {
	checks := []*provisionrv1.Check{a.check}
	questions := state.Questions(checks)
	ask := &agentv1.Ask{Kind: &agentv1.Ask_Examine{Examine: &agentv1.Examine{Checks: questions}}}
	return x.await(ctx, func() string {
		s := x.Store.Read()
		answers := parallel(a.ids(s), func(id string) *rollout.Answer {
			answer, _ := x.ask(ctx, id, state.Patience(questions), ask) // A missing answer is judged below.
			return &rollout.Answer{Machine: s.Machine(id).GetSpec().GetSlot(), Asked: questions, Result: answer.GetExamination()}
		})
		if len(answers) == 0 {
			return "pool " + a.pool + " has no machines"
		}
		return rollout.Judge(checks, answers)
	})
}

// findLast finds the machines on which a command succeeds. A machine that does not answer is not among them.
type findLast struct {
	command []string
	among   []*provisionrv1.MachineRun
}

func (f findLast) execute(ctx context.Context, x *executor) outcome {
	ask := &agentv1.Ask{Kind: &agentv1.Ask_Examine{Examine: &agentv1.Examine{Last: f.command}}}
	giveUp := time.Now().Add(askTimeout)
	answers := parallel(f.among, func(m *provisionrv1.MachineRun) bool {
		for { // Agents take a moment to reconnect after a server has failed.
			answer, err := x.ask(ctx, m.GetId(), askTimeout, ask)
			if err == nil || time.Now().After(giveUp) || !times.Sleep(ctx, retryInterval) {
				return answer.GetExamination().GetLast()
			}
		}
	})
	last := map[string]bool{}
	for i, m := range f.among {
		last[m.GetId()] = answers[i]
	}
	return outcome{last: last}
}
