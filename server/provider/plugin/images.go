package plugin

import (
	"context"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider/remote"
)

// imageless wraps the client of a plugin that cannot bake images (it does not implement provider.Imager), and rejects requests for a
// machine to bake. Such a plugin may ignore the field Wish.bakes, and would launch a machine whose image can never be captured.
type imageless struct {
	remote.Client
	name string
}

func (c imageless) Resolve(ctx context.Context, wish *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	if wish.GetBakes() {
		return nil, remote.NoImages(c.name)
	}
	return c.Client.Resolve(ctx, wish)
}
