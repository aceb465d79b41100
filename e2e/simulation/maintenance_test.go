//go:build simulation

package simulation

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster"
)

// maintain performs one random maintenance task on the simulated cluster, while faults are being injected. It transfers leadership,
// rotates the certificate authority, or replaces a server, with or without destroying its disk first. Transfers and rotations may be
// refused; the simulation's invariants must be true either way.
func (w *simulation) maintain(random *rand.Rand) {
	// The first server owns the cloud's machines, so it cannot be removed.
	victim := w.members[1+random.IntN(len(w.members)-1)]
	switch random.IntN(4) {
	case 0:
		w.counts["transfers"]++
		_ = w.callCluster("transfer leadership", func(ctx context.Context, c provisionrv1.ClusterServiceClient) error {
			_, err := c.TransferLeadership(ctx, &provisionrv1.TransferLeadershipRequest{})
			return err
		})
	case 1:
		w.counts["rotations"]++
		_ = w.callCluster("rotate the authority", func(ctx context.Context, c provisionrv1.ClusterServiceClient) error {
			_, err := c.RotateAuthority(ctx, &provisionrv1.RotateAuthorityRequest{})
			return err
		})
	case 2:
		victim.replace(random)
	case 3:
		victim.wipe()
		victim.replace(random)
	}
}

func (w *simulation) callCluster(what string, request func(context.Context, provisionrv1.ClusterServiceClient) error) error {
	return w.call(what, func(ctx context.Context, api *grpc.ClientConn, _ string) error {
		return request(ctx, provisionrv1.NewClusterServiceClient(api))
	})
}

// wipe crashes a server and gives it an empty disk. It keeps its command line, with the token that it last joined with.
func (m *member) wipe() {
	m.kill()
	m.config.Logger.Info("the server loses its disk")
	m.config.DataDir, m.inMaintenance = m.t.TempDir(), true
}

// replace removes a server, and lets a new one join with the same name and address.
func (m *member) replace(random *rand.Rand) {
	name := m.config.Name
	m.counts["replaced servers"]++
	m.inMaintenance = true
	defer func() { m.inMaintenance = false }()
	if err := m.callCluster("remove "+name, func(ctx context.Context, c provisionrv1.ClusterServiceClient) (err error) {
		// An operator who sees the server stop because it was removed does not repeat an interrupted command.
		if !cluster.Removed(m.config.DataDir) {
			_, err = c.RemoveMember(ctx, &provisionrv1.RemoveMemberRequest{Name: name})
		}
		return err
	}); err != nil {
		m.violation("cannot remove %s: %v", name, err)
	}
	token := m.joinToken()
	m.wipe()
	m.config.JoinToken = token
	for deadline := time.Now().Add(patience); !m.votes() && !m.t.Failed(); time.Sleep(10 * time.Second) {
		if time.Now().After(deadline) {
			m.violation("%s has not joined within %s", name, patience)
		}
		m.config.JoinAddress = m.members[random.IntN(len(m.members))].apiAddress()
		m.start()
	}
}

func (w *simulation) joinToken() (token string) {
	if err := w.callCluster("create a join token", func(ctx context.Context, c provisionrv1.ClusterServiceClient) error {
		resp, err := c.CreateJoinToken(ctx, &provisionrv1.CreateJoinTokenRequest{})
		token = resp.GetToken()
		return err
	}); err != nil {
		w.violation("cannot create a join token: %v", err)
	}
	return token
}

// votes reports whether the server is a voter and accepts writes.
func (m *member) votes() bool {
	ctx, cancel := context.WithTimeout(m.t.Context(), 20*time.Second)
	defer cancel()
	c := provisionrv1.NewClusterServiceClient(m.api)
	list, _ := c.ListMembers(ctx, &provisionrv1.ListMembersRequest{})
	_, err := c.CreateJoinToken(ctx, &provisionrv1.CreateJoinTokenRequest{})
	return err == nil && slices.ContainsFunc(list.GetMembers(), func(s *provisionrv1.MemberStatus) bool {
		return s.GetMember().GetMetadata().GetName() == m.config.Name && s.GetVoter()
	})
}
