package transport

import (
	"context"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

// Trail gives read access to this server's audit log, which has one file per day, so that other servers can back it up.
type Trail interface {
	ListFiles() ([]*memberv1.AuditFile, error)
	ReadFile(day string, offset int64) ([]byte, error)
}

// ListAuditFiles returns the day, ID and size of each of this server's audit files.
func (s *Service) ListAuditFiles(context.Context, *memberv1.ListAuditFilesRequest) (*memberv1.ListAuditFilesResponse, error) {
	files, err := s.Trail.ListFiles()
	return &memberv1.ListAuditFilesResponse{Files: files}, err
}

// ReadAuditFile returns a chunk of one day's audit file, starting at the requested byte offset.
func (s *Service) ReadAuditFile(_ context.Context, req *memberv1.ReadAuditFileRequest) (*memberv1.ReadAuditFileResponse, error) {
	data, err := s.Trail.ReadFile(req.GetDay(), req.GetOffset())
	return &memberv1.ReadAuditFileResponse{Data: data}, err
}
