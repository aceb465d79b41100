package server

import (
	"context"
	"net"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/cluster/hosting"
)

// openMember locks the data directory and loads this server's identity.
func (s *Server) openMember() (*cluster.Member, error) {
	c := &s.config
	config := cluster.Config{
		Name: c.Name, DataDir: c.DataDir, Store: s.store, Record: s.memberRecord, Hosts: s.certificateHosts,
		JoinToken: c.JoinToken, JoinAddress: c.JoinAddress,
		NonVoting: c.NonVoting, HoldFeatureLevel: c.HoldFeatureLevel, RemoveDeadAfter: c.RemoveDeadAfter,
		Listen: func() (net.Listener, error) { return s.listen(c.hosts(), c.Ports.Member) },
		Dial:   c.Simulation.Dial, Raft: c.Simulation.Raft, Progress: c.Progress, Logger: c.Logger,
	}
	if c.Bootstrap {
		config.Bootstrap = &cluster.Bootstrap{
			Name: c.ClusterName, Objects: s.firstObjects(),
			Admin: func(certificate, key, roots []byte) error {
				return c.Admin(Credentials{Certificate: certificate, Key: key, Roots: roots})
			},
		}
	}
	return cluster.Open(config)
}

// localName names the provider of system containers and its network.
const localName = "local"

// firstObjects returns the objects of a new cluster.
func (s *Server) firstObjects() []*provisionrv1.Object {
	objects := []*provisionrv1.Object{{Kind: &provisionrv1.Object_Zone{Zone: &provisionrv1.Zone{
		ApiVersion: spec.APIVersion, Kind: "Zone", Metadata: &provisionrv1.Metadata{Name: "default"},
		Spec: &provisionrv1.ZoneSpec{Domain: s.config.Domain},
	}}}}
	if s.config.Local == nil {
		return objects
	}
	return append(objects,
		&provisionrv1.Object{Kind: &provisionrv1.Object_Provider{Provider: &provisionrv1.Provider{
			ApiVersion: spec.APIVersion, Kind: "Provider", Metadata: &provisionrv1.Metadata{Name: localName},
			Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{
				Local: &provisionrv1.LocalProvider{Owner: s.config.Name},
			}},
		}}},
		&provisionrv1.Object{Kind: &provisionrv1.Object_Network{Network: s.localNetwork()}})
}

func (s *Server) localNetwork() *provisionrv1.Network {
	cidr := s.config.Local.CIDR
	return &provisionrv1.Network{
		ApiVersion: spec.APIVersion, Kind: "Network", Metadata: &provisionrv1.Metadata{Name: localName},
		Spec: &provisionrv1.NetworkSpec{
			Cidr: cidr.String(), Provider: localName, Gateway: hosting.GatewayOf(cidr).String(), Managed: true,
		},
	}
}

// membership extends the Raft node with this member's local status.
type membership struct {
	*consensus.Node
	server *Server
}

// Status is the member's view of itself.
func (m membership) Status() *provisionrv1.MemberStatus {
	status := m.Node.Status()
	m.addLocalStatus(status)
	return status
}

// Members returns this member's view of all members.
func (m membership) Members(ctx context.Context) ([]*provisionrv1.MemberStatus, error) {
	all, err := m.Node.Members(ctx)
	for _, status := range all {
		if status.GetMember().GetMetadata().GetName() == m.server.config.Name {
			m.addLocalStatus(status)
		}
	}
	return all, err
}

// addLocalStatus fills in the parts of this server's status that Raft does not know.
func (m membership) addLocalStatus(status *provisionrv1.MemberStatus) {
	_, machines := m.server.hub.Sessions()
	status.Sessions = uint32(len(machines))
	status.Behind = m.server.hub.Behind()
	status.DnsQueries = m.server.dns.QueriesPerMinute()
	status.FilesError, status.FilesBytes = m.server.files.Problem(), uint64(m.server.files.Size())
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
	if cert, err := m.server.member.Certificate(); err == nil {
		status.CertificateExpires = timestamppb.New(cert.Leaf.NotAfter)
	}
}
