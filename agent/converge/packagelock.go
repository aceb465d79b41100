package converge

import (
	"errors"
	"slices"
)

// LockPending is the error of a resource that waits for the servers to resolve the pool's package lock: the exact package versions that
// all its machines install. It wraps [ErrPending].
type LockPending struct {
	// FirstBoot means that the machine has never served. Any other machine works as before while it waits.
	FirstBoot bool
}

func (LockPending) Error() string { return "waiting for the pool's package lock to be resolved" }

func (LockPending) Unwrap() error { return ErrPending }

// AwaitsLock reports whether the run has left resources alone because the package lock is pending.
func (r *Run) AwaitsLock() bool { return slices.ContainsFunc(r.Outcomes, causedBy[LockPending]) }

// AwaitsOthers reports whether the machine cannot become ready until another machine has done something, such as resolve the lock or
// open a port. Waiting for the lock after the first boot is excluded, because the machine keeps working with its installed packages.
func (r *Run) AwaitsOthers() bool {
	return slices.ContainsFunc(r.Outcomes, func(o Outcome) bool { return errors.Is(o.Err, ErrPending) && !o.awaitsLockAfterFirstBoot() })
}

// awaitsLockAfterFirstBoot reports whether the resource waits for the package lock on a machine that has been set up before.
func (o *Outcome) awaitsLockAfterFirstBoot() bool {
	pending, ok := causeOf[LockPending](*o)
	return ok && !pending.FirstBoot
}

// awaitingLock returns the outcome of a predecessor of resource i that waits for the package lock, or nil.
func (s *pass) awaitingLock(i int) *Outcome {
	for _, j := range s.graph.before[i] {
		if earlier := &s.run.Outcomes[j]; causedBy[LockPending](*earlier) {
			return earlier
		}
	}
	return nil
}
