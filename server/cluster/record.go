package cluster

import (
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
)

// ownRecord builds the Member record that describes this server to the cluster.
type ownRecord struct {
	config Config
	id     *identity
}

// wanted returns the record that the cluster should have for this member, according to the member's configuration and keys.
func (r *ownRecord) wanted() *provisionrv1.Member {
	m := r.config.Record()
	m.SealingKey, m.KeyFingerprint = r.id.seal.Public(), r.id.fingerprint
	m.FeatureLevel, m.NonVoting = r.offeredLevel(), r.config.NonVoting
	m.NameServer = r.config.Store.Read().Member(r.config.Name).GetNameServer()
	return m
}

// offeredLevel returns the highest feature level (version of the set of Raft commands) that this member declares that it supports. The
// cluster's level never rises above any member's, so offering the current level prevents a rise. A level at which this version
// does not serve is never held.
func (r *ownRecord) offeredLevel() uint32 {
	if cluster := r.config.Store.Read().Cluster(); cluster != nil && r.config.HoldFeatureLevel {
		return max(cluster.GetFeatureLevel(), version.Previous.Level)
	}
	return fsm.Level
}

// withNewAddresses returns this member's record with its new addresses, or nil if it has not moved.
func (r *ownRecord) withNewAddresses(old *provisionrv1.Member) *provisionrv1.Member {
	now := r.config.Record()
	if old == nil || old.GetRaftAddress() == now.GetRaftAddress() {
		return nil
	}
	m := proto.CloneOf(old)
	m.RaftAddress, m.ApiAddress, m.AgentAddress, m.DnsAddress = now.RaftAddress, now.ApiAddress, now.AgentAddress, now.DnsAddress
	return m
}

func (r *ownRecord) caller() *provisionrv1.Caller {
	return &provisionrv1.Caller{Name: r.config.Name, Kind: "server", Role: provisionrv1.Role_ROLE_ADMIN}
}

// sameMember compares member records, ignoring metadata.
func sameMember(a, b *provisionrv1.Member) bool {
	a, b = proto.CloneOf(a), proto.CloneOf(b)
	a.Metadata, b.Metadata = nil, nil
	return proto.Equal(a, b)
}

func putMember(m *provisionrv1.Member) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: m}}}
}
