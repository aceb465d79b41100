package server

import (
	"context"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/consensus"
)

// membership extends the Raft node with this member's local status.
type membership struct {
	*consensus.Node
	server *Server
}

// Status is the member's view of itself.
func (m membership) Status() *provisionrv1.MemberStatus {
	status := m.Node.Status()
	m.complete(status)
	return status
}

// Members returns this member's view of all members.
func (m membership) Members(ctx context.Context) ([]*provisionrv1.MemberStatus, error) {
	all, err := m.Node.Members(ctx)
	for _, status := range all {
		if nameOf(status) == m.server.config.Name {
			m.complete(status)
		}
	}
	return all, err
}

func (m membership) complete(status *provisionrv1.MemberStatus) {
	_, machines := m.server.hub.Sessions()
	status.Sessions = uint32(len(machines))
	status.DnsQueries = m.server.queries.perMinute()
	var disk unix.Statfs_t
	if err := unix.Statfs(m.server.config.DataDir, &disk); err == nil {
		status.DiskSizeBytes, status.DiskAvailableBytes = disk.Blocks*uint64(disk.Bsize), disk.Bavail*uint64(disk.Bsize)
	}
	if err := m.server.trail.Err(); err != nil {
		status.AuditError = err.Error()
	}
	if m.server.backups != nil {
		backups := m.server.backups.Status()
		if !backups.Last.IsZero() {
			status.LastBackup = timestamppb.New(backups.Last)
		}
		if backups.Err != nil {
			status.BackupError = strings.ToValidUTF8(backups.Err.Error(), "")
		}
	}
	if cert, err := m.server.id.store.Certificate(); err == nil {
		status.CertificateExpires = timestamppb.New(cert.Leaf.NotAfter)
	}
}
