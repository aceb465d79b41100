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
func (p *Provider) awaitOperation(ctx context.Context, api *compute.Service, verb, zone string, o *compute.Operation) (*compute.Operation, error) {
	project := p.project
	if zone == "" {
		project = cmp.Or(projectOf(o.SelfLink), p.project)
	}
	if o.Status == "DONE" {
		return o, nil
	}
	name := o.Name
	err := provider.Await(ctx, firstPause, longPause, func() (done bool, err error) {
		if zone != "" {
			o, err = api.ZoneOperations.Wait(p.project, zone, name).Context(ctx).Do()
		} else {
			o, err = api.GlobalOperations.Wait(project, name).Context(ctx).Do()
		}
		if p.unimplemented(ctx, err, "operations are polled") {
			if zone != "" {
				o, err = api.ZoneOperations.Get(p.project, zone, name).Context(ctx).Do()
			} else {
				o, err = api.GlobalOperations.Get(project, name).Context(ctx).Do()
			}
		}
		// An operation that cannot be read, or has expired, may still have taken effect.
		return err == nil && o.Status == "DONE", provider.Uncertain(p.classify(verb, err))
	})
	return o, err
}

// awaitSuccess waits for an operation that must succeed.
func (p *Provider) awaitSuccess(ctx context.Context, api *compute.Service, verb, zone string, o *compute.Operation) error {
	o, err := p.awaitOperation(ctx, api, verb, zone, o)
	if err != nil {
		return err
	}
	return operationError(verb, o)
}
