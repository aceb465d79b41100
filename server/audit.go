package server

import (
	"context"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// auditStart returns the function that must record a call in the audit trail before the call begins, or nil unless auditing is strict.
func (s *Server) auditStart() func(*provisionrv1.AuditRecord) error {
	if !s.config.AuditStrict {
		return nil
	}
	return s.trail.Commit
}

// auditTrails reads the audit trails of all servers for this server's backups.
type auditTrails struct{ server *Server }

func (a auditTrails) Servers() []string { return a.server.memberNames() }

func (a auditTrails) List(ctx context.Context, name string) ([]*memberv1.AuditFile, error) {
	if name == a.server.config.Name {
		return a.server.trail.ListFiles()
	}
	conn, err := a.server.member.Conns.Conn(ctx, name)
	if err != nil {
		return nil, err
	}
	resp, err := memberv1.NewMemberServiceClient(conn).ListAuditFiles(ctx, &memberv1.ListAuditFilesRequest{})
	return resp.GetFiles(), err
}

func (a auditTrails) Read(ctx context.Context, name, day string, offset int64) ([]byte, error) {
	if name == a.server.config.Name {
		return a.server.trail.ReadFile(day, offset)
	}
	conn, err := a.server.member.Conns.Conn(ctx, name)
	if err != nil {
		return nil, err
	}
	resp, err := memberv1.NewMemberServiceClient(conn).ReadAuditFile(ctx, &memberv1.ReadAuditFileRequest{Day: day, Offset: offset})
	return resp.GetData(), err
}
