package api

import (
	"bufio"
	"context"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

// The calls in this file concern only the server that answers them, so they work without a leader.

// AuditTrail reads this server's audit trail.
type AuditTrail interface {
	List(query *provisionrv1.ListAuditRecordsRequest) ([]*provisionrv1.AuditRecord, error)
	Export(w io.Writer, since time.Time) error
}

func (s *clusterService) ListAuditRecords(_ context.Context, req *provisionrv1.ListAuditRecordsRequest) (*provisionrv1.ListAuditRecordsResponse, error) {
	if s.AuditTrail == nil {
		return nil, errs.New(errs.Unsupported, "this server keeps no audit trail")
	}
	records, err := s.AuditTrail.List(req)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListAuditRecordsResponse{Records: records}, nil
}

func (s *clusterService) ExportAuditTrail(req *provisionrv1.ExportAuditTrailRequest, stream grpc.ServerStreamingServer[provisionrv1.AuditChunk]) error {
	if s.AuditTrail == nil {
		return errs.New(errs.Unsupported, "this server keeps no audit trail")
	}
	w := bufio.NewWriterSize(chunkWriter(func(chunk []byte) error { return stream.Send(&provisionrv1.AuditChunk{Data: chunk}) }), chunkSize)
	if err := s.AuditTrail.Export(w, req.GetSince().AsTime()); err != nil {
		return err
	}
	return w.Flush()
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

func (s *clusterService) SendTestNotice(ctx context.Context, _ *provisionrv1.SendTestNoticeRequest) (*provisionrv1.SendTestNoticeResponse, error) {
	if s.TestNotice == nil {
		return &provisionrv1.SendTestNoticeResponse{}, nil
	}
	return s.TestNotice(ctx, auth.CallerOf(ctx).GetName()), nil
}
