package server

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/fsm"
)

const (
	// strayCheck is how often a member checks that it has a leader.
	strayCheck = time.Second
	// strayTimeout bounds one round of calls to the other members.
	strayTimeout = 3 * time.Second
)

// errRemoved ends a member that the others have removed. It is not a failure, since a restart would only stop again.
var errRemoved = errors.New("this server was removed from the cluster")

// removedMark is the file of DATA/identity that keeps a removed server from starting again.
const removedMark = "removed"

func (i *identity) markRemoved() error { return pki.WriteFile(filepath.Join(i.dir, removedMark), nil) }

// clearRemoved lets a removed server start again, after it has recreated the cluster.
func (i *identity) clearRemoved() error {
	if err := os.Remove(filepath.Join(i.dir, removedMark)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errs.New(errs.Internal, "cannot clear the server's removal mark: %w", err)
	}
	return nil
}

// Removed reports whether the server of a data directory was removed from its cluster: it does not start any more.
func Removed(dataDir string) bool {
	_, err := os.Stat(filepath.Join(dataDir, "identity", removedMark))
	return err == nil
}

// followMembership stops this member once it is removed, so that it does not serve stale DNS and API answers. A member without a leader
// asks the others: the leader may be contacting its old address, or not contacting it at all.
func (s *Server) followMembership(ctx context.Context) error {
	tick := time.NewTicker(strayCheck)
	defer tick.Stop()
	for {
		alone := s.node.Leader() == ""
		// The vote is removed after the record, and that change may still need this member's vote.
		removed := s.current.Load() && s.store.Read().Member(s.config.Name) == nil && (alone || !slices.Contains(s.node.Servers(), s.config.Name))
		if !removed && alone {
			removed = s.askOthers(ctx)
		}
		if removed && ctx.Err() == nil {
			s.config.Logger.Warn("this server was removed from the cluster and stops", "member", s.config.Name)
			s.config.Progress("this server was removed from the cluster: it stops. To rejoin, remove " + s.config.DataDir + " first")
			return errors.Join(errRemoved, s.id.markRemoved())
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// askOthers announces this member's address to all known members. It reports whether this member was removed: at least one denies it
// and none accepts it.
func (s *Server) askOthers(ctx context.Context) (removed bool) {
	known := s.known()
	if known == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, strayTimeout)
	defer cancel()
	self := s.movedRecord(known.Member(s.config.Name))
	var mu sync.Mutex
	var group sync.WaitGroup
	member := false
	for m := range known.Members() {
		name := m.GetMetadata().GetName()
		if name == s.config.Name {
			continue
		}
		group.Go(func() {
			err := s.announce(ctx, name, self)
			mu.Lock()
			defer mu.Unlock()
			member = member || err == nil
			removed = removed || errs.Is(err, errs.Denied)
		})
	}
	group.Wait()
	return removed && !member
}

// announce checks that another member accepts this one. If that member leads and self is not nil, it also proposes self as this
// member's record.
func (s *Server) announce(ctx context.Context, to string, self *provisionrv1.Member) error {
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
		Id: rand.Text(), Time: timestamppb.Now(), Caller: s.caller(),
		Command: &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: self}}},
	}
	put.FeatureLevel = fsm.Needs(put.Command)
	_, err = client.Propose(ctx, &memberv1.ProposeRequest{Requests: []*raftlogv1.Request{put}})
	return errs.FromRPC(err)
}

// movedRecord returns this member's record with its new addresses, or nil if it has not moved.
func (s *Server) movedRecord(record *provisionrv1.Member) *provisionrv1.Member {
	now := s.self()
	if record == nil || record.GetRaftAddress() == now.GetRaftAddress() {
		return nil
	}
	record = proto.CloneOf(record)
	record.RaftAddress, record.ApiAddress, record.AgentAddress, record.DnsAddress = now.RaftAddress, now.ApiAddress, now.AgentAddress, now.DnsAddress
	return record
}
