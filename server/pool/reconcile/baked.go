package reconcile

import (
	"context"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// bakedOffer returns the offer for a machine with its pool's baked image, and the id of that bake. If there is no such image, or the
// provider does not offer it, it returns the base offer and "".
func (c caller) bakedOffer(ctx context.Context, p provider.Provider, m *provisionrv1.Machine, base *provisionrv1.Offer) (*provisionrv1.Offer, string) {
	s := c.Store.Read() // The base image may just have been pinned.
	b := recipe.For(s, m)
	if b == nil {
		return base, ""
	}
	offer, err := c.market.offer(ctx, p, s, s.Provider(b.GetProvider()), provider.WithImage(wishOf(s, m), b.GetImage()))
	if err != nil {
		c.Logger.Warn("cannot use a baked image", "image", b.GetImage(), "machine", m.GetMetadata().GetName(), "error", err)
		return base, ""
	}
	return offer, b.GetId()
}

// BakingRequest returns the launch request of a baking machine, which is described by m but has no record.
func BakingRequest(s *state.Snapshot, m *provisionrv1.Machine, seed *provisionrv1.Seed, choice *provisionrv1.Choice) (*provisionrv1.LaunchRequest, error) {
	request, err := launchRequest(s, m, seed, choice)
	if err == nil {
		request.ForImage = true
	}
	return request, err
}
