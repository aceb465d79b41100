package gce

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
)

// The pause between two calls of operations.wait, which itself waits for up to two minutes but may return at once
// (zoneOperations.wait: on a best-effort basis).
const (
	firstPause = 100 * time.Millisecond
	longPause  = 5 * time.Second
)

// awaitOperation waits for a zonal operation, or a global one if zone is "", and returns its final state. Errors other than RateLimited and
// Unauthorized are Unknown.
func (p connected) awaitOperation(ctx context.Context, verb, zone string, o *compute.Operation) (*compute.Operation, error) {
	if o.Status == "DONE" {
		return o, nil
	}
	// A global operation may be in the host project of a shared network.
	name, project := o.Name, cmp.Or(projectOf(o.SelfLink), p.project)
	err := provider.Await(ctx, firstPause, longPause, func() (done bool, err error) {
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

// finish waits for the operation that a call has begun, which must succeed. err is that of the call.
func (p connected) finish(ctx context.Context, verb, zone string, o *compute.Operation, err error) error {
	if err != nil {
		return p.classify(verb, err)
	}
	if o, err = p.awaitOperation(ctx, verb, zone, o); err != nil {
		return err
	}
	return operationError(verb, o)
}
