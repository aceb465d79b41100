package converge

import (
	"context"
	"errors"
)

// Vetted is implemented by resources whose change must be accepted first.
type Vetted interface {
	// Vet returns nil if the change may be made. It is called after Check found a difference and before the change waits for a turn.
	// It changes nothing.
	Vet(ctx context.Context) error
}

// Refusal is the error of a change that was found to be wrong. It fails the run, but the machine is as it was.
type Refusal struct {
	// Subject is the resource that refuses, which need not be the one that would change.
	Subject string
	Why     Failure
	// Final means that the change was made and taken back. It is not retried, and services go on without it.
	Final bool
}

func (r *Refusal) Error() string { return r.Why.Cause }

// Refused reports whether the resource is left as it was because its change, or one that it depends on, was refused.
func (o *Outcome) Refused() bool { return o.refusal() != nil }

// TakenBack reports whether that refusal is final.
func (o *Outcome) TakenBack() bool { return o.Refused() && o.refusal().Final }

func (o *Outcome) refusal() *Refusal {
	err := o.Err
	if b, ok := errors.AsType[*blockedError](err); ok {
		err = b.why
	}
	if r, ok := errors.AsType[*Refusal](err); ok && !o.Waits() {
		return r
	}
	return nil
}

// Deferred reports whether the resource is as before because its change waits for a turn or the package lock, or was refused.
func (o *Outcome) Deferred() bool { return o.Waits() || o.Refused() || o.servesUntilLocked() }

// resumes reports whether a resource is a service that has run before and may pass a predecessor's refusal, which leaves it the files
// that it had. If that refusal may yet end by itself, the service must be down.
func resumes(ctx context.Context, r Resource, refused *Outcome) bool {
	if service, ok := r.(Service); !ok || !refused.TakenBack() && !service.Down(ctx) {
		return false
	}
	return ranBefore(ctx, r)
}

func ranBefore(ctx context.Context, r Resource) bool {
	newcomer, ok := r.(Newcomer)
	if !ok {
		return true
	}
	fresh, err := newcomer.New(ctx)
	return err == nil && !fresh
}
