package gce

import (
	"context"

	"github.com/provisionr/provisionr/server/provider"
)

// Restart implements provider.Provider with instances.reset, which does not shut the guest down.
func (p *Provider) Restart(ctx context.Context, machineID, providerID string) error {
	api, err := p.api(ctx)
	if err != nil {
		return err
	}
	found, err := p.instancesOf(ctx, api, machineID, providerID)
	if err != nil {
		return err
	}
	i := found[providerID]
	if i == nil {
		return provider.Errorf(provider.NotFound, "gce: machine %s has no instance %q", machineID, providerID)
	}
	zone, verb := base(i.Zone), "reset instance "+i.Name
	o, err := api.Instances.Reset(p.project, zone, i.Name).Context(ctx).Do()
	if err != nil {
		return p.classify(verb, err)
	}
	return p.awaitSuccess(ctx, api, verb, zone, o)
}
