package converge

import (
	"context"
	"errors"
	"fmt"
)

var (
	// ErrHeld is the error of a resource that has drifted or fails while the runner is suspended.
	ErrHeld = errors.New("not repaired while the machine is held")
	// errPutOff is that of a change that a suspended runner has yet to make. The machine works as before, as while it waits for a turn.
	errPutOff = fmt.Errorf("%w, after the hold", ErrTurn)
)

// Suspend sets whether the machine is held. Then runs only check, except for the resources that Config.Exempt names. A run in progress is
// not affected: see [Runner.Idle].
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

// inspect checks a resource of a held machine, and tells what was broken from what has yet to be changed.
func (w *worker) inspect(ctx context.Context, s *pass, i int, o *Outcome) {
	r, last := s.resources[i], &s.last[i]
	diff, err := w.check(ctx, i, r)
	if err != nil {
		o.Err = fmt.Errorf("cannot check (%v); %w", err, ErrHeld)
		return
	}
	if diff.Empty() {
		return
	}
	// Whoever holds the machine is no opponent.
	s.fights[i] = fight{}
	o.Diff = bounded(diff.Text)
	failedBefore := last.Err != nil && !last.Deferred()
	switch what, _ := interrupts(ctx, r); { // Without an answer it is judged like any other difference.
	case what != "":
		o.Interrupts, o.Err = what, fmt.Errorf("%w: %s", ErrTurn, what)
	case failedBefore, s.right[i] && !diff.Routine:
		o.Err = ErrHeld
	default:
		o.Err = errPutOff
	}
}
