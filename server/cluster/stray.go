package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/cluster/transport"
)

const (
	// strayCheck is how often a member checks that it has a leader.
	strayCheck = time.Second
	// strayTimeout bounds one round of calls to the other members.
	strayTimeout = 3 * time.Second
)

// ErrRemoved ends a member that was removed or superseded. It is not a failure, since a restart would only stop again.
var ErrRemoved = errors.New("this server was removed from the cluster")

// strayWatch detects that this server has lost its place in the cluster. If the server was removed, strayWatch stops it. If the other
// servers know it only by an old address, strayWatch sends the new address to the leader.
type strayWatch struct {
	config Config
	id     *identity
	self   *ownRecord
	known  *knownServers
	node   *consensus.Node
	conns  *transport.Conns
}

// run stops this member once it is removed, so that it does not serve stale DNS and API answers. A member without a leader
// asks the others: the leader may be contacting its old address, or not contacting it at all.
func (s *strayWatch) run(ctx context.Context) error {
	tick := time.NewTicker(strayCheck)
	defer tick.Stop()
	for {
		leaderless := s.node.Leader() == ""
		// A removal first deletes the Member record, and then takes the server out of the Raft configuration. Keep running between
		// those steps, because committing the second may need this server's vote.
		unrecorded := s.known.current.Load() && s.config.Store.Read().Member(s.config.Name) == nil
		removed := unrecorded && (leaderless || !slices.Contains(s.node.Servers(), s.config.Name))
		if !removed && leaderless {
			removed = s.askOthers(ctx)
		}
		if removed && ctx.Err() == nil {
			s.config.Logger.Warn("this server was removed from the cluster and stops", "member", s.config.Name)
			s.config.Progress("this server was removed from the cluster: it stops. To rejoin, remove " + s.config.DataDir + " first")
			return errors.Join(ErrRemoved, s.id.markRemoved(nil))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// askOthers announces this server's address to all known members. It reports whether this server was removed, which is the case if at
// least one call fails with Denied and no call succeeds.
func (s *strayWatch) askOthers(ctx context.Context) (removed bool) {
	known := s.known.newest()
	if known == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, strayTimeout)
	defer cancel()
	self := s.self.withNewAddresses(known.Member(s.config.Name))
	var mu sync.Mutex
	var group sync.WaitGroup
	accepted := false
	for m := range known.Members() {
		name := m.GetMetadata().GetName()
		if name == s.config.Name {
			continue
		}
		group.Go(func() {
			err := s.announce(ctx, name, self)
			mu.Lock()
			defer mu.Unlock()
			accepted = accepted || err == nil
			removed = removed || errs.Is(err, errs.Denied)
		})
	}
	group.Wait()
	return removed && !accepted
}

// announce checks that another member accepts this one. If that member leads and self is not nil, it also proposes self as this
// member's record.
func (s *strayWatch) announce(ctx context.Context, to string, self *provisionrv1.Member) error {
	conn, err := s.conns.Conn(ctx, to)
	if err != nil {
		return err
	}
	client := memberv1.NewMemberServiceClient(conn)
	status, err := client.Status(ctx, &memberv1.StatusRequest{})
	if err != nil || self == nil || !status.GetLeader() {
		return errs.FromRPC(err)
	}
	put := &raftlogv1.Request{
		Id: rand.Text(), Time: timestamppb.Now(), Caller: s.self.caller(),
		Command: putMember(self),
	}
	put.FeatureLevel = fsm.Needs(put.Command)
	_, err = client.Propose(ctx, &memberv1.ProposeRequest{Requests: []*raftlogv1.Request{put}})
	return errs.FromRPC(err)
}
