package converge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
)

// ErrTurn is the error of a resource that waits for the machine's turn, directly or through a predecessor. A turn is the servers'
// permission to interrupt a working service, for example by restarting it.
var ErrTurn = errors.New("waits for its turn")

// Waits reports whether the resource is waiting for the machine's turn, which is not a failure.
func (o *Outcome) Waits() bool { return errors.Is(o.Err, ErrTurn) }

// Failed returns the run's first error other than ErrTurn.
func (r *Run) Failed() error {
	for i := range r.Outcomes {
		if o := &r.Outcomes[i]; o.Err != nil && !o.Waits() {
			return fmt.Errorf("%s: %w", o.Resource, o.Err)
		}
	}
	return nil
}

// describeInterruption returns what applying r would interrupt, or "". r must differ from its desired state.
func describeInterruption(ctx context.Context, r Resource) (what string, err error) {
	interrupting, ok := r.(Interrupting)
	if !ok {
		return "", nil
	}
	err = callSafely(ctx, checkTimeout, func(ctx context.Context) (err error) {
		what, err = interrupting.Interrupts(ctx)
		return err
	})
	return clipDiff(what), err
}

// describeInterruptionOrReload is like describeInterruption, but falls back to what applying r would reload.
func describeInterruptionOrReload(ctx context.Context, r Resource) (what string, err error) {
	what, err = describeInterruption(ctx, r)
	if reloading, ok := r.(Reloading); ok && what == "" && err == nil {
		err = callSafely(ctx, checkTimeout, func(ctx context.Context) (err error) {
			what, err = reloading.Reloads(ctx)
			return err
		})
	}
	return clipDiff(what), err
}

// postpone applies the harmless part of a change and defers the rest if it would interrupt a service. It returns false if the caller
// should apply the resource.
func (w *worker) postpone(ctx context.Context, i int, r Resource, o *Outcome) (done bool) {
	// A Divisible resource can apply the part of its change that interrupts nothing (ApplyRest) without a turn.
	if part, ok := r.(Divisible); ok {
		w.onApply(o.Resource)
		if o.Err = callSafely(ctx, applyTimeout, part.ApplyRest); o.Err != nil {
			return true
		}
		left, err := w.check(ctx, i, r)
		if err != nil {
			o.Err = fmt.Errorf("cannot check after a part of the change: %w", err)
			return true
		}
		if left.Empty() {
			o.Changed = true
			return true
		}
		o.Diff = clipDiff(left.Text)
	}
	what, err := describeInterruption(ctx, r)
	if err != nil {
		o.Err = fmt.Errorf("cannot determine what the change would interrupt: %w", err)
		return true
	}
	if what != "" {
		o.Interrupts, o.Err = what, fmt.Errorf("%w: %s", ErrTurn, what)
	}
	return what != ""
}

// waitsWith returns the index of a waiting predecessor that makes resource i wait too, or -1. Normally only predecessors listed by name
// have that effect, such as a file's file system. A new service waits for any predecessor, and an existing service for none.
func (s *pass) waitsWith(ctx context.Context, i int) int {
	with := firstOf(s.graph.named[i], s.waits)
	newcomer, ok := s.resources[i].(Newcomer)
	first := firstOf(s.graph.needs[i], s.waits)
	// Newcomer is implemented by services, which can report whether they are new. Other resources follow the normal rule.
	if !ok || first < 0 {
		return with
	}
	// On an error the resource proceeds, and its own check reports the problem.
	if isNew, err := newcomer.New(ctx); err != nil || !isNew {
		return -1
	}
	return first
}

// waitIfMissing treats a NotFound error or a failed validation as waiting if a predecessor waits, because the predecessor may provide
// what is missing. For example, a user's group may be created by a package whose installation is deferred.
func (s *pass) waitIfMissing(i int, o *Outcome) {
	retryableRefusal := o.Refused() && !o.TakenBack()
	maySucceedLater := errs.Is(o.Err, errs.NotFound) || retryableRefusal
	if with := firstOf(s.graph.needs[i], s.waits); with >= 0 && maySucceedLater {
		o.Err = fmt.Errorf("%w with %s: %w", ErrTurn, s.graph.names[with], o.Err)
	}
}

// pickWaitingPredecessors adds the waiting predecessors of the picked resources to the resources to check. The service that they would
// interrupt may have stopped, in which case they need not wait any longer.
func (s *pass) pickWaitingPredecessors() {
	// Predecessors have lower indices, so going backwards also picks the predecessors of those just picked.
	for i, picked := range slices.Backward(s.picked) {
		if !picked {
			continue
		}
		for _, j := range s.graph.before[i] {
			s.picked[j] = s.picked[j] || s.last[j].Waits()
		}
	}
}
