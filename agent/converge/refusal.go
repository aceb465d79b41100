package converge

import (
	"context"
	"errors"
)

// Vetted is implemented by resources that validate a change before it is applied, for example with a service's configuration test.
type Vetted interface {
	// Vet returns nil if the change may be made. It is called after Check found a difference, and before the change waits for the
	// servers' permission to interrupt a service. It changes nothing.
	Vet(ctx context.Context) error
}

// Refusal is the error of a change that was rejected as invalid. It fails the run, but leaves the machine unchanged.
type Refusal struct {
	// Subject is the resource that refuses, which need not be the one that would change.
	Subject string
	Why     Failure
	// Final means that the change was applied and then rolled back. It is not retried, and services keep running without it.
	Final bool
}

func (r *Refusal) Error() string { return r.Why.Cause }

// Refused reports whether the resource is left as it was because its change, or one that it depends on, was refused.
func (o *Outcome) Refused() bool { return o.refusal() != nil }

// TakenBack reports whether the resource's change, or one that it depends on, was applied and then rolled back.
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

// Deferred reports whether the resource still has its previous state, because its change was refused, or waits for permission to
// interrupt a service or for the pool's locked package versions.
func (o *Outcome) Deferred() bool { return o.Waits() || o.Refused() || o.awaitsLockAfterFirstBoot() }

// Failing reports whether the resource has an error other than a [Outcome.Deferred] change.
func (o *Outcome) Failing() bool { return o.Err != nil && !o.Deferred() }

// mayStartDespiteRefusal reports whether r may be applied although the change of a resource that it depends on was refused. For
// example, if a new nginx.conf fails validation and nginx later crashes, nginx is restarted with the old file. r must be a service that
// has run before. It must also be down, unless the refused change was applied and rolled back.
func mayStartDespiteRefusal(ctx context.Context, r Resource, refused *Outcome) bool {
	service, ok := r.(Service)
	if !ok {
		return false
	}
	if !refused.TakenBack() && !service.Down(ctx) {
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
