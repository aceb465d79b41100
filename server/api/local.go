package api

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The calls in this file concern only the server that answers them, so they work without a leader.

// defaultAuditLimit is the number of audit records returned when the request sets no limit.
const defaultAuditLimit = 100

// AuditTrail reads this server's audit trail.
type AuditTrail interface {
	List(since time.Time, caller string, limit int) ([]*provisionrv1.AuditRecord, error)
}

func (s *clusterService) ListAuditRecords(_ context.Context, req *provisionrv1.ListAuditRecordsRequest) (*provisionrv1.ListAuditRecordsResponse, error) {
	if s.AuditTrail == nil {
		return nil, errs.New(errs.Unsupported, "this server keeps no audit trail")
	}
	records, err := s.AuditTrail.List(req.GetSince().AsTime(), req.GetUser(), cmp.Or(int(req.GetLimit()), defaultAuditLimit))
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListAuditRecordsResponse{Records: records}, nil
}

func (s *clusterService) SetLogLevel(_ context.Context, req *provisionrv1.SetLogLevelRequest) (*provisionrv1.SetLogLevelResponse, error) {
	if s.LogLevel == nil {
		return nil, errs.New(errs.Unsupported, "the log level of this server is fixed")
	}
	previous := s.LogLevel.Level()
	if err := s.LogLevel.UnmarshalText([]byte(req.GetLevel())); err != nil {
		return nil, errs.New(errs.Invalid, "cannot set the log level: %w", err).WithHint("use debug, info, warn or error")
	}
	return &provisionrv1.SetLogLevelResponse{Previous: strings.ToLower(previous.String())}, nil
}
