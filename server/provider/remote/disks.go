package remote

import (
	"context"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// KeptDisks lists the kept disks (those that outlive their machines) of a provider in this process.
func (s *Server) KeptDisks(ctx context.Context, r *memberv1.KeptDisksRequest) (*memberv1.KeptDisksResponse, error) {
	disks, err := provider.KeptDisks(ctx, s.provider(r.GetProvider()), r.GetSlot())
	return &memberv1.KeptDisksResponse{Disks: disks}, toRPCError(err)
}

func (s *Server) keeper(name string) (provider.DiskKeeper, error) {
	keeper, ok := s.provider(name).(provider.DiskKeeper)
	if !ok {
		return nil, provider.Errorf(provider.Invalid, "provider %s keeps no disks", name)
	}
	return keeper, nil
}

// GrowKeptDisk enlarges a kept disk of a provider that runs here.
func (s *Server) GrowKeptDisk(ctx context.Context, r *memberv1.GrowKeptDiskRequest) (*memberv1.GrowKeptDiskResponse, error) {
	keeper, err := s.keeper(r.GetProvider())
	if err != nil {
		return nil, err
	}
	return &memberv1.GrowKeptDiskResponse{}, toRPCError(keeper.GrowKeptDisk(ctx, r.GetId(), r.GetSizeGib()))
}

// DeleteKeptDisk deletes a kept disk of a provider that runs here.
func (s *Server) DeleteKeptDisk(ctx context.Context, r *memberv1.DeleteKeptDiskRequest) (*memberv1.DeleteKeptDiskResponse, error) {
	keeper, err := s.keeper(r.GetProvider())
	if err != nil {
		return nil, err
	}
	return &memberv1.DeleteKeptDiskResponse{}, toRPCError(keeper.DeleteKeptDisk(ctx, r.GetId()))
}

// KeptDisks implements provider.DiskKeeper. The list is empty if the remote provider does not support kept disks.
func (c *client) KeptDisks(ctx context.Context, slot string) ([]*provisionrv1.KeptDisk, error) {
	r, err := c.service().KeptDisks(ctx, &memberv1.KeptDisksRequest{Provider: c.name, Slot: slot})
	return r.GetDisks(), err
}

// GrowKeptDisk implements provider.DiskKeeper.
func (c *client) GrowKeptDisk(ctx context.Context, id string, gib uint32) error {
	_, err := c.service().GrowKeptDisk(ctx, &memberv1.GrowKeptDiskRequest{Provider: c.name, Id: id, SizeGib: gib})
	return err
}

// DeleteKeptDisk implements provider.DiskKeeper.
func (c *client) DeleteKeptDisk(ctx context.Context, id string) error {
	_, err := c.service().DeleteKeptDisk(ctx, &memberv1.DeleteKeptDiskRequest{Provider: c.name, Id: id})
	return err
}
