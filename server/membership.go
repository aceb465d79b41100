package server

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/consensus"
)

// membership is the Raft node, with what else the member knows of itself.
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

// Members is what this member knows of all.
func (m membership) Members(ctx context.Context) ([]*provisionrv1.MemberStatus, error) {
	all, err := m.Node.Members(ctx)
	for _, status := range all {
		if status.GetMember().GetMetadata().GetName() == m.server.config.Name {
			m.complete(status)
		}
	}
	return all, err
}

func (m membership) complete(status *provisionrv1.MemberStatus) {
	_, machines := m.server.hub.Sessions()
	status.Sessions = uint32(len(machines))
	if cert, err := m.server.id.store.Certificate(); err == nil {
		status.CertificateExpires = timestamppb.New(cert.Leaf.NotAfter)
	}
}
