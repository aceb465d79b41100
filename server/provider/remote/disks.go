package remote

import (
	"context"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// KeptDisks lists the kept disks of a provider that runs here.
func (s *Server) KeptDisks(ctx context.Context, r *memberv1.KeptDisksRequest) (*memberv1.KeptDisksResponse, error) {
	disks, err := provider.KeptDisks(ctx, s.provider(r.GetProvider()), r.GetSlot())
	return &memberv1.KeptDisksResponse{Disks: disks}, kinded(err)
}

// DeleteKeptDisk deletes a kept disk of a provider that runs here.
func (s *Server) DeleteKeptDisk(ctx context.Context, r *memberv1.DeleteKeptDiskRequest) (*memberv1.DeleteKeptDiskResponse, error) {
	keeper, ok := s.provider(r.GetProvider()).(provider.DiskKeeper)
	if !ok {
		return nil, provider.Errorf(provider.Invalid, "provider %s keeps no disks", r.GetProvider())
	}
	return &memberv1.DeleteKeptDiskResponse{}, kinded(keeper.DeleteKeptDisk(ctx, r.GetId()))
}

// KeptDisks implements provider.DiskKeeper. An owner whose provider keeps no disks answers none.
func (c *client) KeptDisks(ctx context.Context, slot string) ([]*provisionrv1.KeptDisk, error) {
	r, err := c.service().KeptDisks(ctx, &memberv1.KeptDisksRequest{Provider: c.name, Slot: slot})
	return r.GetDisks(), err
}

// DeleteKeptDisk implements provider.DiskKeeper.
func (c *client) DeleteKeptDisk(ctx context.Context, id string) error {
	_, err := c.service().DeleteKeptDisk(ctx, &memberv1.DeleteKeptDiskRequest{Provider: c.name, Id: id})
	return err
}
