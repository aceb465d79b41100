package api

import (
	"context"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func (s *infraService) GetZone(ctx context.Context, req *provisionrv1.GetObjectRequest) (*provisionrv1.Zone, error) {
	return getObject(ctx, s.base, req, "zone", (*state.Snapshot).WholeZone)
}

func (s *infraService) GetNetwork(ctx context.Context, req *provisionrv1.GetObjectRequest) (*provisionrv1.Network, error) {
	return getObject(ctx, s.base, req, "network", (*state.Snapshot).Network)
}

func (s *infraService) GetProvider(ctx context.Context, req *provisionrv1.GetObjectRequest) (*provisionrv1.Provider, error) {
	return getObject(ctx, s.base, req, "provider", (*state.Snapshot).Provider)
}

func (s *workflowService) GetWorkflow(ctx context.Context, req *provisionrv1.GetObjectRequest) (*provisionrv1.Workflow, error) {
	return getObject(ctx, s.base, req, "workflow", (*state.Snapshot).Workflow)
}

func getObject[T any](ctx context.Context, b *base, req *provisionrv1.GetObjectRequest, kind string, find func(*state.Snapshot, string) *T) (*T, error) {
	snapshot, err := b.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	if row := find(snapshot, req.Name); row != nil {
		return row, nil
	}
	return nil, notFound(kind, req.Name)
}
