package api

import (
	"context"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

func (s *infraService) PutRecord(ctx context.Context, req *provisionrv1.PutRecordRequest) (*provisionrv1.WriteResponse, error) {
	return s.setRecord(ctx, req.RequestId, &raftlogv1.SetRecord{Zone: req.Zone, Name: req.Record.GetName(), Record: req.Record})
}

func (s *infraService) DeleteRecord(ctx context.Context, req *provisionrv1.DeleteRecordRequest) (*provisionrv1.WriteResponse, error) {
	return s.setRecord(ctx, req.RequestId, &raftlogv1.SetRecord{Zone: req.Zone, Name: req.Name})
}

// setRecord sets a DNS record, or deletes it if c.Record is nil. It first validates the resulting zone as it would a manifest.
func (s *infraService) setRecord(ctx context.Context, requestID string, c *raftlogv1.SetRecord) (*provisionrv1.WriteResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	zone := snapshot.WholeZone(c.Zone)
	if zone == nil {
		return nil, errs.New(errs.NotFound, "cannot find zone %q", c.Zone).WithHint("use its name, such as %s, and not its domain", snapshot.DefaultZoneName())
	}
	if c.Name = spec.RelativeName(zone.GetSpec().GetDomain(), c.Name); c.Record != nil {
		c.Record.Name = c.Name
	}
	zone, _ = state.WithRecord(zone, c.Name, c.Record)
	if err := spec.ValidateAll([]*provisionrv1.Object{state.ObjectOf(zone)}, spec.Options{}); err != nil {
		return nil, err
	}
	return s.writeAndRespond(ctx, requestID, &raftlogv1.Command{Kind: &raftlogv1.Command_SetRecord{SetRecord: c}})
}
