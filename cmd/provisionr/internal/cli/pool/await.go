package pool

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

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
	// settled asks for more than a proven generation: the pool itself must be ready, without surplus machines.
	settled bool

	stall stallDetector
	// rolledBack is the result of the wait if the first generation was rolled back. The wait then follows the rollback.
	rolledBack error
}

func goalsOf(pools []string, settled bool) []*goal {
	var goals []*goal
	for _, pool := range pools {
		goals = append(goals, &goal{pool: pool, settled: settled})
	}
	return goals
}

// untilReady waits until every goal is proven. It fails as soon as one is halted or superseded. If one is rolled back, it says so
// at once, and fails when the rollback has ended.
func untilReady(ctx context.Context, c *session.Client, s render.Streams, f waitFlags, goals ...*goal) error {
	if len(goals) == 0 {
		return nil
	}
	w := &poolWaiter{client: c, streams: s}
	for _, g := range goals {
		w.pools = append(w.pools, g.pool)
	}
	err := w.until(ctx, f, func(ctx context.Context, now scene) (bool, error) {
		all := true
		for _, g := range goals {
			reached, err := w.reached(ctx, g, now)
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

// reached reports whether the wait for a goal is over, and fails if it is in vain.
func (w *poolWaiter) reached(ctx context.Context, g *goal, now scene) (bool, error) {
	p, r := now.pool(g.pool), now.rollout(g.pool)
	if p == nil || p.GetMetadata().GetDeleted() != nil {
		return false, errs.New(errs.NotFound, "cannot wait for pool %s: it has been deleted", g.pool)
	}
	g.generation = cmp.Or(g.generation, p.GetMetadata().GetGeneration())
	if r.GetGeneration() > g.generation {
		own, err := w.client.Rollouts.GetRollout(ctx, &provisionrv1.GetRolloutRequest{Pool: g.pool, Generation: g.generation})
		if err != nil {
			return false, err
		}
		// Older servers report no outcome. Their pool's current generation has to stand for this one.
		switch outcome := own.GetOutcome(); outcome.GetState() {
		case provisionrv1.OutcomeState_OUTCOME_STATE_ROLLED_BACK:
			w.followRollback(g, outcome)
			return false, nil
		case provisionrv1.OutcomeState_OUTCOME_STATE_SUPERSEDED:
			return false, errs.New(errs.Conflict, "%s", findings.Ending(g.pool, outcome)).
				WithHint("`provisionr rollout history %s` shows who changed what", g.pool)
		case provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN:
			if !g.settled {
				return true, nil
			}
			g.generation = r.GetGeneration()
		}
	}
	if err := g.stall.checkStalled(r, time.Now()); err != nil {
		return false, err
	}
	surplus := g.settled && p.GetStatus().GetMachines() > p.GetSpec().GetSize()
	if p.GetStatus().GetState() != "ready" || surplus || !generationProven(p, now) {
		return false, nil
	}
	doubted, err := inDoubt(ctx, w.client, g.pool)
	if len(doubted) > 0 {
		w.display.note("waiting for the agent of " + fold.Names(doubted))
	}
	return err == nil && len(doubted) == 0, err
}

// inDoubt names the machines of a pool whose phase is still ready although their agents are gone. Each either returns or becomes
// unreachable soon, and no wait may succeed before.
func inDoubt(ctx context.Context, c *session.Client, pool string) ([]string, error) {
	list, err := c.Pools.ListProofs(ctx, &provisionrv1.ListProofsRequest{Pool: pool})
	silent := map[string]bool{}
	for _, p := range list.GetProofs() {
		if p.GetMissing() != nil {
			silent[p.GetObserver()] = true
		}
	}
	var names []string
	for _, m := range render.SortedMachines(list.GetMachines()) {
		if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY && silent[m.GetMetadata().GetName()] {
			names = append(names, findings.Name(m))
		}
	}
	return names, err
}

// followRollback reports that a goal was rolled back, and turns it to the generation that does so.
func (w *poolWaiter) followRollback(g *goal, outcome *provisionrv1.GenerationOutcome) {
	ending, f := findings.Ending(g.pool, outcome), outcome.GetFailure()
	w.display.meter.Aside(func() {
		render.WriteFailures(w.streams.Err, findings.Past(f.GetSlot(), f.GetFailure()))
		fmt.Fprintf(w.streams.Err, "%s; waiting for the rollback\n", ending)
	})
	if f != nil {
		// The rollback's progress scrolls the failure away.
		ending += ": " + render.Clean(findings.Headline(f.GetSlot(), f.GetFailure()))
	}
	g.generation = outcome.GetEndedBy()
	g.rolledBack = errs.New(errs.Conflict, "%s", ending).
		WithHint("`provisionr diff %s %d %d` shows what was taken back", g.pool, outcome.GetEndedBy(), outcome.GetGeneration())
}

// generationProven reports whether a pool's current generation is proven on all of its existing machines. Machines that cannot be
// launched yet are ignored, because the pool's state already reflects whether it has enough.
func generationProven(p *provisionrv1.Pool, now scene) bool {
	generation := p.GetMetadata().GetGeneration()
	r := now.rollout(p.GetMetadata().GetName())
	if r == nil {
		return true
	}
	if r.GetGeneration() != generation || r.GetSettled() != generation {
		return false
	}
	for _, m := range now.machines {
		s := m.GetStatus()
		// Until an upgrade has raised the feature level, servers record no proven generation.
		proven := cmp.Or(s.GetProvenGeneration(), s.GetAgent().GetPoolGeneration())
		behind := s.GetPhase() == provisionrv1.Phase_PHASE_READY && (proven < generation || s.GetReboot() != nil)
		if m.GetSpec().GetPool() == r.GetPool() && (s.GetTurn() != nil || behind) {
			return false
		}
	}
	return true
}

// stallTimeout is how long machines may fail without any progress before a wait gives up. It allows for transient failures.
const stallTimeout = time.Minute

// stallDetector detects rollouts in which machines fail and nothing progresses.
type stallDetector struct {
	what  string
	since time.Time
}

// checkStalled returns an error if the rollout needs an operator: it is halted, or machines have been failing without progress.
// While a machine is within its deadline, the servers decide when to give up.
func (s *stallDetector) checkStalled(r *provisionrv1.RolloutStatus, now time.Time) error {
	if r.GetState() == "halted" {
		why := fmt.Sprintf("generation %d of pool %s is halted", r.GetGeneration(), r.GetPool())
		if r.GetFailure() == nil {
			why += ": " + r.GetReason()
		}
		return rolloutError(r, why)
	}
	var what strings.Builder
	failing, working := false, false
	for _, m := range r.GetMachines() {
		fmt.Fprintln(&what, m.GetMachine(), m.GetState(), m.GetProven())
		failing = failing || m.GetState() == "failing"
		working = working || hasTime(m) && now.Before(m.GetDeadline().AsTime())
	}
	if !failing || working || what.String() != s.what {
		s.what, s.since = what.String(), now
		return nil
	}
	if now.Sub(s.since) < stallTimeout {
		return nil
	}
	return rolloutError(r, fmt.Sprintf("pool %s is not becoming ready; the servers keep retrying", r.GetPool()))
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
