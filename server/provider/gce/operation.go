package gce

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
)

// The range of the pause between two calls of operations.wait. That method blocks for up to two minutes, but only on a best-effort
// basis, so it may return at once (API reference, zoneOperations.wait).
const (
	minPause = 100 * time.Millisecond
	maxPause = 5 * time.Second
)

// awaitOperation waits for a zonal operation, or a global operation if zone is "", and returns its final state. verb describes the
// operation for error messages. Errors have the kind Unknown (the outcome is uncertain), except for RateLimited and Unauthorized.
func (p connected) awaitOperation(ctx context.Context, verb, zone string, o *compute.Operation) (*compute.Operation, error) {
	if o.Status == "DONE" {
		return o, nil
	}
	// A global operation may be in the host project of a shared network.
	name, project := o.Name, cmp.Or(projectOf(o.SelfLink), p.project)
	err := provider.Await(ctx, minPause, maxPause, func() (done bool, err error) {
		if zone != "" {
			o, err = p.api.ZoneOperations.Wait(p.project, zone, name).Context(ctx).Do()
		} else {
			o, err = p.api.GlobalOperations.Wait(project, name).Context(ctx).Do()
		}
		if p.unimplemented(ctx, err, "operations are polled") {
			if zone != "" {
				o, err = p.api.ZoneOperations.Get(p.project, zone, name).Context(ctx).Do()
			} else {
				o, err = p.api.GlobalOperations.Get(project, name).Context(ctx).Do()
			}
		}
		// An operation that cannot be read, or has expired, may still have taken effect.
		return err == nil && o.Status == "DONE", provider.Uncertain(p.classify(verb, err))
	})
	return o, err
}

// awaitSuccess takes the results o and err of a call that starts an operation. It waits for the operation, and returns an error if the
// call or the operation failed.
func (p connected) awaitSuccess(ctx context.Context, verb, zone string, o *compute.Operation, err error) error {
	if err != nil {
		return p.classify(verb, err)
	}
	if o, err = p.awaitOperation(ctx, verb, zone, o); err != nil {
		return err
	}
	return operationError(verb, o)
}
