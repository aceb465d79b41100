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

// goal is a generation of a pool that a command waits for.
type goal struct {
	pool string
	// generation is 0 for the one that the pool has when the wait begins.
	generation uint64
	// verdict is the latest answer of the servers, or nil.
	verdict *provisionrv1.WaitResponse
	// rolledBack is the result of the wait if the first generation was rolled back. The wait then follows the rollback.
	rolledBack error
}

func goalsOf(pools []string) []*goal {
	var goals []*goal
	for _, pool := range pools {
		goals = append(goals, &goal{pool: pool})
	}
	return goals
}

// untilReady waits until every goal is reached. It fails as soon as one is halted or superseded. If one is rolled back, it says so
// at once, and fails when the rollback has ended.
func untilReady(ctx context.Context, c *session.Client, s render.Streams, f waitFlags, goals ...*goal) error {
	if len(goals) == 0 {
		return nil
	}
	w := &poolWaiter{client: c, streams: s, goals: goals}
	for _, g := range goals {
		w.pools = append(w.pools, g.pool)
	}
	err := w.until(ctx, f, func(ctx context.Context, _ scene) (bool, error) {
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
	verdict, err := w.client.Wait(ctx, &provisionrv1.WaitRequest{
		Pool: g.pool, Uid: g.verdict.GetUid(), Generation: g.generation, Started: g.verdict.GetStarted(),
		Timeout: durationpb.New(0), // The display sets the pace.
	})
	if errs.Is(err, errs.NotFound) || verdict.GetResult() == provisionrv1.WaitResult_WAIT_RESULT_DELETED {
		g.verdict = nil
		return false, errs.New(errs.NotFound, "cannot wait for pool %s: it has been deleted", g.pool)
	} else if err != nil {
		return false, err
	}
	g.verdict, g.generation = verdict, verdict.GetGeneration()
	switch verdict.GetResult() {
	case provisionrv1.WaitResult_WAIT_RESULT_REACHED:
		return true, nil
	case provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT:
		if slices.ContainsFunc(verdict.GetConditions(), awaitsAgent) {
			w.display.note(verdict.GetMessage()) // The table still shows that machine as ready.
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

// haltError explains why a goal needs somebody to act, with the failures of its machines.
func (w *poolWaiter) haltError(ctx context.Context, g *goal) error {
	r, err := w.client.Rollouts.GetRollout(ctx, &provisionrv1.GetRolloutRequest{Pool: g.pool})
	if err != nil {
		return err
	}
	why := g.verdict.GetMessage()
	if r.GetState() == "halted" {
		why = fmt.Sprintf("the change to pool %s is halted", g.pool)
		if r.GetFailure() == nil {
			why += ": " + r.GetReason()
		}
	}
	return rolloutError(r, why)
}

// followRollback reports that a goal was rolled back, and turns it to the generation that does so.
func (w *poolWaiter) followRollback(g *goal) {
	ending, f := fmt.Sprintf("the change to pool %s was rolled back", g.pool), g.verdict.GetFailure()
	w.display.meter.Aside(func() {
		render.WriteFailures(w.streams.Err, findings.Past(f.GetSlot(), f.GetFailure()))
		fmt.Fprintf(w.streams.Err, "%s; waiting for the rollback\n", ending)
	})
	if f != nil {
		// The rollback's progress scrolls the failure away.
		ending += ": " + render.Clean(findings.Headline(f.GetSlot(), f.GetFailure()))
	}
	g.generation = g.verdict.GetEndedBy()
	g.rolledBack = errs.New(errs.Conflict, "%s", ending).
		WithHint("`provisionr diff %s %d %d` shows what was taken back", g.pool, g.verdict.GetEndedBy(), g.verdict.GetGeneration())
}

// maxFailures bounds the failures that are printed for the rollout of a few machines. They mostly have one cause.
const maxFailures = 3

// failuresIn returns the failure that holds a rollout, then those of other machines. Those of a large pool are folded.
func failuresIn(r *provisionrv1.RolloutStatus) []*provisionrv1.SlotFailure {
	var failures []*provisionrv1.SlotFailure
	if r.GetFailure() != nil {
		failures = append(failures, r.GetFailure())
	}
	for _, m := range r.GetMachines() {
		f := m.GetFailure()
		if f == nil && m.GetState() == "failing" {
			f = &provisionrv1.Failure{Cause: m.GetReason(), Since: m.GetSince()} // Older servers have only words.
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
