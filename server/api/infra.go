package api

import (
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// infraService implements the RPCs for DNS zones, networks, providers and kept disks.
type infraService struct {
	provisionrv1.UnimplementedInfraServiceServer
	*base
}

func (s *infraService) ListZones(ctx context.Context, req *provisionrv1.ListInfraRequest) (*provisionrv1.ListZonesResponse, error) {
	snapshot, err := s.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListZonesResponse{Zones: slices.Collect(snapshot.WholeZones()), Version: snapshot.Version()}, nil
}

func (s *infraService) ListNetworks(ctx context.Context, req *provisionrv1.ListInfraRequest) (*provisionrv1.ListNetworksResponse, error) {
	snapshot, err := s.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListNetworksResponse{Networks: slices.Collect(snapshot.Networks()), Version: snapshot.Version()}, nil
}

func (s *infraService) ListProviders(ctx context.Context, req *provisionrv1.ListInfraRequest) (*provisionrv1.ListProvidersResponse, error) {
	snapshot, err := s.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListProvidersResponse{Providers: slices.Collect(snapshot.Providers()), Version: snapshot.Version()}, nil
}

func (s *infraService) DeleteInfra(ctx context.Context, req *provisionrv1.DeleteInfraRequest) (*provisionrv1.WriteResponse, error) {
	// Accept only these kinds, so that this method cannot bypass the checks of the methods that delete pools, machines and users.
	switch req.Kind {
	case "zones", "networks":
		return s.writeAsApprovedAndRespond(ctx, req, deleteObject(req.Kind, req.Name))
	case "providers":
		return s.deleteProvider(ctx, req)
	case "disks":
		return s.deleteDisk(ctx, req)
	}
	return nil, errs.New(errs.Invalid, "cannot delete %q: kind must be zones, networks, providers or disks", req.Kind)
}

func (s *infraService) ListRecords(ctx context.Context, req *provisionrv1.ListRecordsRequest) (*provisionrv1.ListRecordsResponse, error) {
	snapshot, err := s.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	resp := &provisionrv1.ListRecordsResponse{Version: snapshot.Version()}
	zone := strings.TrimSuffix(req.Zone, ".")
	for _, r := range dnszone.Records(snapshot) {
		if zone == "" || strings.EqualFold(strings.TrimSuffix(r.GetZone(), "."), zone) {
			resp.Records = append(resp.Records, r)
		}
	}
	return resp, nil
}

func (s *infraService) GetZone(ctx context.Context, req *provisionrv1.GetObjectRequest) (*provisionrv1.Zone, error) {
	return getObject(ctx, s.base, req, "zone", (*state.Snapshot).WholeZone)
}

func (s *infraService) GetNetwork(ctx context.Context, req *provisionrv1.GetObjectRequest) (*provisionrv1.Network, error) {
	return getObject(ctx, s.base, req, "network", (*state.Snapshot).Network)
}

func (s *infraService) GetProvider(ctx context.Context, req *provisionrv1.GetObjectRequest) (*provisionrv1.Provider, error) {
	return getObject(ctx, s.base, req, "provider", (*state.Snapshot).Provider)
}
