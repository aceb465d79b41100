package api

import (
	"context"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// ZoneKeys manages DNSSEC keys. Package zonekeys implements it.
type ZoneKeys interface {
	// List returns the keys of the zone with the given origin, or of all zones if origin is empty.
	List(s *state.Snapshot, origin string) []*provisionrv1.ZoneKeyInfo
	// Roll returns the command that publishes a new key, and Activate the command that starts signing with it.
	Roll(s *state.Snapshot, origin string) (*raftlogv1.Command, error)
	Activate(ctx context.Context, s *state.Snapshot, origin string, tag uint32) (*raftlogv1.Command, error)
}

// noZoneKeys is the ZoneKeys of a server that cannot sign zones.
type noZoneKeys struct{}

func (noZoneKeys) List(*state.Snapshot, string) []*provisionrv1.ZoneKeyInfo { return nil }

func (noZoneKeys) Roll(*state.Snapshot, string) (*raftlogv1.Command, error) {
	return nil, errs.New(errs.Unsupported, "this server signs no zones")
}

func (n noZoneKeys) Activate(_ context.Context, s *state.Snapshot, origin string, _ uint32) (*raftlogv1.Command, error) {
	return n.Roll(s, origin)
}

func (s *infraService) ListZoneKeys(ctx context.Context, req *provisionrv1.ListZoneKeysRequest) (*provisionrv1.ListZoneKeysResponse, error) {
	snapshot, err := s.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListZoneKeysResponse{Keys: s.ZoneKeys.List(snapshot, req.Origin), Version: snapshot.Version()}, nil
}

func (s *infraService) RollZoneKey(ctx context.Context, req *provisionrv1.RollZoneKeyRequest) (*provisionrv1.WriteResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	command, err := s.ZoneKeys.Roll(snapshot, req.Origin)
	if err != nil {
		return nil, err
	}
	return s.writeAndRespond(ctx, req.RequestId, command)
}

func (s *infraService) ActivateZoneKey(ctx context.Context, req *provisionrv1.ActivateZoneKeyRequest) (*provisionrv1.WriteResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	command, err := s.ZoneKeys.Activate(ctx, snapshot, req.Origin, req.Tag)
	if err != nil {
		return nil, err
	}
	return s.writeAndRespond(ctx, req.RequestId, command)
}
