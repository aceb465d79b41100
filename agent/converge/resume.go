package converge

import (
	"context"
	"errors"
	"slices"
)

// Fetching is implemented by resources that get software from outside the machine.
type Fetching interface {
	// FetchFailed reports whether an error of Apply means that the new software could not be fetched, and the installed software is
	// untouched.
	FetchFailed(ctx context.Context, err error) bool
}

// Retiring is implemented by resources that may remove installed software. They are not applied after a fetch has failed, because the
// failed fetch may have been for that software's replacement.
type Retiring interface {
	Retires() bool
}

// Resumable is implemented by services that can be started although a resource that they depend on has failed. Normally such a failure
// blocks the service. But if, say, a package mirror is down and the database then crashes, the database should be restarted with its
// installed version. The same applies when the repair of a file fails.
type Resumable interface {
	// Resume starts the service as it is installed. It writes no new unit files, since they may refer to software that is missing.
	Resume(ctx context.Context) error
}

// dataKinds provide the data of services. No service starts while one of them differs, whatever the reason.
var dataKinds = []string{"filesystem", "backup", "startup"}

// fetchError wraps an error for which [Fetching.FetchFailed] returns true.
type fetchError struct{ error }

func (e fetchError) Unwrap() error { return e.error }

// markFailedFetch wraps o.Err in a fetchError if r failed only to fetch its software.
func markFailedFetch(ctx context.Context, r Resource, o *Outcome) {
	if f, ok := r.(Fetching); ok && o.Failure() != nil && f.FetchFailed(ctx, o.Err) {
		o.Err = fetchError{o.Err}
	}
}

// awaitsSoftware reports whether a resource, or the resource that blocks it, failed to fetch something or waits for the package lock.
func awaitsSoftware(o Outcome) bool { return causedBy[fetchError](o) || causedBy[LockPending](o) }

// driftError wraps the failure to repair a file that matched earlier. It does not prevent restarting a service, because systemd would
// also start the service with the file as it is.
type driftError struct{ error }

func (e driftError) Unwrap() error { return e.error }

// markFailedRepair wraps o.Err in a driftError if resource i is a file that matched earlier and could not be repaired. It excludes
// changes that failed validation, and contested files, which another program keeps rewriting.
func (s *pass) markFailedRepair(i int, o *Outcome) {
	matchedBefore := s.matched[i] || causedBy[driftError](s.last[i])
	if !matchedBefore || kindOf(o.Resource) != "file" {
		return
	}
	if o.Failure() != nil && !o.Refused() && !isContested(o.Err) {
		o.Err = driftError{o.Err}
	}
}

// causedBy reports whether a resource, or the resource that blocks it, has an error of type E.
func causedBy[E error](o Outcome) bool {
	_, ok := causeOf[E](o)
	return ok
}

func causeOf[E error](o Outcome) (E, bool) {
	err := o.Err
	if b, ok := errors.AsType[*blockedError](err); ok {
		err = b.why
	}
	return errors.AsType[E](err)
}

func retires(r Resource) bool {
	retiring, ok := r.(Retiring)
	return ok && retiring.Retires()
}

// mayResume reports whether a blocked resource is a service that has run before, is down, and is blocked only by failed fetches
// or by files that cannot be repaired.
func (s *pass) mayResume(ctx context.Context, i int) bool {
	for _, j := range s.graph.needs[i] {
		o := s.run.Outcomes[j]
		harmless := (awaitsSoftware(o) || causedBy[driftError](o)) && !slices.Contains(dataKinds, kindOf(o.Resource))
		// Two more kinds of failure do not prevent the start: a refused change, which left the predecessor as it was, and a contested
		// predecessor, whose repairs something keeps undoing.
		if s.failed[j] && !harmless && !o.Refused() && !isContested(o.Err) {
			return false
		}
	}
	service, ok := s.resources[i].(Service)
	return ok && service.Down(ctx) && ranBefore(ctx, s.resources[i])
}

// resume restarts a blocked service if mayResume allows it. The service stays blocked if it still differs once it is running.
func (w *worker) resume(ctx context.Context, s *pass, i int, o *Outcome) {
	service, ok := s.resources[i].(Resumable)
	if !ok || o.Err == nil || !s.mayResume(ctx, i) {
		return
	}
	w.onApply(o.Resource)
	if err := callSafely(ctx, applyTimeout, service.Resume); err != nil {
		o.Err = err
	} else if diff, err := w.check(ctx, i, s.resources[i]); err == nil && diff.Empty() {
		o.Changed, o.Err = true, nil
	}
}
