package converge

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

var (
	// ErrHeld is the error of a resource that has drifted or fails while the runner is suspended.
	ErrHeld = errors.New("not repaired while the machine is held")
	// errPostponedByHold is the error of a new change that a suspended runner has not applied yet. It wraps ErrTurn, which is not a
	// failure, because the machine still works as before.
	errPostponedByHold = fmt.Errorf("%w, after the hold", ErrTurn)
)

// Suspend sets whether an operator has put the machine on hold. During a hold, runs only check, except for the resources that
// Config.Exempt selects. A run in progress is not affected: see [Runner.Idle].
func (r *Runner) Suspend(held bool) {
	r.mu.Lock()
	freed := r.held && !held
	r.held = held
	r.mu.Unlock()
	if freed {
		r.Wake()
	}
}

// Idle waits for the end of a run that began before the runner was suspended.
func (r *Runner) Idle(ctx context.Context) error {
	r.mu.Lock()
	applying := r.applying
	r.mu.Unlock()
	if applying == nil {
		return nil
	}
	select {
	case <-applying:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// endRound lets [Runner.Idle] return.
func (r *Runner) endRound() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.applying != nil {
		close(r.applying)
		r.applying = nil
	}
}

// inheritFailures marks the resources that differed or failed under the previous plan. A new plan knows no history, so during a hold it
// would otherwise take an operator's edit for a change that is merely outstanding, and the machine's proofs would hold again.
// If the agent has just started, previous is nil, and any difference may be such an edit.
func (p *plan) inheritFailures(previous *plan) {
	for i, name := range p.graph.names {
		failed := func(o Outcome) bool { return o.Resource == name && o.Err != nil && !o.Deferred() }
		if previous == nil || slices.ContainsFunc(previous.last, failed) {
			p.last[i].Err = ErrHeld
		}
	}
}

// checkDuringHold checks resource i without applying it, and records the result in o. Drift, such as a service that the operator
// stopped, and earlier failures get ErrHeld. A change that is merely outstanding gets ErrTurn, the error for a change that waits for
// permission, which is not reported as a failure.
func (w *worker) checkDuringHold(ctx context.Context, s *pass, i int, o *Outcome) {
	r, last := s.resources[i], &s.last[i]
	diff, err := w.check(ctx, i, r)
	if err != nil {
		o.Err = fmt.Errorf("cannot check (%v); %w", err, ErrHeld)
		return
	}
	if diff.Empty() {
		return
	}
	// The operator's changes during a hold must not be mistaken for a program that keeps undoing repairs.
	s.repairs[i] = repairHistory{}
	o.Diff = clipDiff(diff.Text)
	failedBefore := last.Err != nil && !last.Deferred()
	switch what, _ := describeInterruption(ctx, r); { // An error is treated as no interruption.
	case what != "":
		o.Interrupts, o.Err = what, fmt.Errorf("%w: %s", ErrTurn, what)
	// The resource was already failing, or has drifted: it matched before, and the difference is not a routine one.
	case failedBefore, s.matched[i] && !diff.Routine:
		o.Err = ErrHeld
	default:
		o.Err = errPostponedByHold
	}
}
