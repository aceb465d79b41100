package pool

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A goal is a generation (a version of a pool's spec) whose rollout a command waits for.
type goal struct {
	pool string
	// generation is the awaited generation. 0 means the pool's current generation when the wait begins.
	generation uint64
	// lastResponse is the latest response to Wait, or nil.
	lastResponse *provisionrv1.WaitResponse
	// rolledBack is set if the original generation was rolled back. The command then waits for the rollback, and returns this error.
	rolledBack error
}

func goalsOf(pools []string) []*goal {
	var goals []*goal
	for _, pool := range pools {
		goals = append(goals, &goal{pool: pool})
	}
	return goals
}

// untilReady waits until every goal is reached. It fails as soon as a rollout is halted or superseded. It reports a rollback
// immediately, but waits for the rollback to finish before it fails.
func untilReady(ctx context.Context, c *session.Client, s render.Streams, f waitFlags, goals ...*goal) error {
	if len(goals) == 0 {
		return nil
	}
	w := &poolWaiter{client: c, streams: s, goals: goals}
	for _, g := range goals {
		w.pools = append(w.pools, g.pool)
	}
	err := w.pollUntil(ctx, f, func(ctx context.Context, _ poolSnapshot) (bool, error) {
		all := true
		for _, g := range goals {
			reached, err := w.reached(ctx, g)
			if err != nil {
				return false, err
			}
			all = all && reached
		}
		return all, nil
	})
	for _, g := range goals {
		err = cmp.Or(err, g.rolledBack)
	}
	return err
}

// reached asks the servers whether a goal is reached, and fails if it cannot be.
func (w *poolWaiter) reached(ctx context.Context, g *goal) (bool, error) {
	response, err := w.client.Wait(ctx, &provisionrv1.WaitRequest{
		Pool: g.pool, Uid: g.lastResponse.GetUid(), Generation: g.generation, Started: g.lastResponse.GetStarted(),
		Timeout: durationpb.New(0), // Do not block: the display's loop does the polling.
	})
	if errs.Is(err, errs.NotFound) || response.GetResult() == provisionrv1.WaitResult_WAIT_RESULT_DELETED {
		g.lastResponse = nil
		return false, errs.New(errs.NotFound, "cannot wait for pool %s: it has been deleted", g.pool)
	} else if err != nil {
		return false, err
	}
	g.lastResponse, g.generation = response, response.GetGeneration()
	switch response.GetResult() {
	case provisionrv1.WaitResult_WAIT_RESULT_REACHED:
		return true, nil
	case provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT:
		if slices.ContainsFunc(response.GetConditions(), awaitsAgent) {
			w.display.showNotice(response.GetMessage()) // The table still shows that machine as ready.
		}
		return false, nil
	case provisionrv1.WaitResult_WAIT_RESULT_ROLLED_BACK:
		w.followRollback(g)
		return false, nil
	case provisionrv1.WaitResult_WAIT_RESULT_SUPERSEDED:
		return false, errs.New(errs.Conflict, "the change to pool %s was superseded by a newer one before it reached all machines", g.pool).
			WithHint("`provisionr rollout history %s` shows who changed what", g.pool)
	}
	return false, w.haltError(ctx, g)
}

func awaitsAgent(c *provisionrv1.Condition) bool {
	return c.GetReason() == provisionrv1.ConditionReason_CONDITION_REASON_AGENT_SILENT
}

// haltError returns the error for a rollout that cannot continue without an operator, including the failures of its machines.
func (w *poolWaiter) haltError(ctx context.Context, g *goal) error {
	r, err := w.client.Rollouts.GetRollout(ctx, &provisionrv1.GetRolloutRequest{Pool: g.pool})
	if err != nil {
		return err
	}
	why := g.lastResponse.GetMessage()
	if r.GetState() == "halted" {
		why = fmt.Sprintf("the change to pool %s is halted", g.pool)
		if r.GetFailure() == nil {
			why += ": " + r.GetReason()
		}
	}
	return rolloutError(r, why)
}

// followRollback prints that g's generation was rolled back, and points g at the generation that performs the rollback.
func (w *poolWaiter) followRollback(g *goal) {
	ending := fmt.Sprintf("the change to pool %s was rolled back", g.pool)
	f := g.lastResponse.GetFailure()
	w.display.meter.Aside(func() {
		render.WriteFailures(w.streams.Err, findings.Past(f.GetSlot(), f.GetFailure()))
		fmt.Fprintf(w.streams.Err, "%s; waiting for the rollback\n", ending)
	})
	if f != nil {
		// Repeat the failure in the final error, because the rollback's progress scrolls it off the screen.
		ending += ": " + render.Clean(findings.Headline(f.GetSlot(), f.GetFailure()))
	}
	g.generation = g.lastResponse.GetEndedBy()
	g.rolledBack = errs.New(errs.Conflict, "%s", ending).
		WithHint("`provisionr diff %s %d %d` shows what was taken back", g.pool, g.lastResponse.GetEndedBy(), g.lastResponse.GetGeneration())
}

// maxFailures is how many failures are printed for a small pool. More would add little, because they usually share a cause.
const maxFailures = 3

// failuresIn returns the failure that blocks a rollout, followed by the failures of other machines. In a large pool, similar failures
// are merged.
func failuresIn(r *provisionrv1.RolloutStatus) []*provisionrv1.SlotFailure {
	var failures []*provisionrv1.SlotFailure
	if r.GetFailure() != nil {
		failures = append(failures, r.GetFailure())
	}
	for _, m := range r.GetMachines() {
		f := m.GetFailure()
		if f == nil && m.GetState() == "failing" {
			f = &provisionrv1.Failure{Cause: m.GetReason(), Since: m.GetSince()} // A machine that is down may have only a reason.
		}
		if f != nil && m.GetMachine() != r.GetFailure().GetSlot() {
			failures = append(failures, &provisionrv1.SlotFailure{Slot: m.GetMachine(), Failure: f})
		}
	}
	if len(r.GetMachines()) > fold.Few {
		return render.FoldFailures(failures, true)
	}
	return failures[:min(len(failures), maxFailures)]
}

// rolloutError builds an error from a rollout's failures and the suggested commands.
func rolloutError(r *provisionrv1.RolloutStatus, why string) error {
	var hints []string
	for _, m := range r.GetRemedies() {
		hints = append(hints, fmt.Sprintf("`%s` %s", m.GetCommand(), m.GetEffect()))
	}
	hints = append(hints, fmt.Sprintf("`provisionr rollout status %s` shows the details", r.GetPool()))
	return render.WithFailures(errs.New(errs.Conflict, "%s", render.Clean(why)).WithHint("%s", strings.Join(hints, "\nhint: ")), failuresIn(r))
}
