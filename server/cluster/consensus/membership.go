package consensus

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/internal/errs"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// statusTimeout bounds a request for a member's status.
	statusTimeout = 2 * time.Second
	// changeTimeout is how long Raft may take to accept a change of members.
	changeTimeout = 10 * time.Second
)

// AddMember adds a member to the Raft configuration, through the leader. The member starts as a non-voter, so that it does not endanger
// the majority if it never starts. manageVotes promotes it once it has caught up.
func (n *Node) AddMember(ctx context.Context, name, raftAddr string) error {
	_, err := toLeader(ctx, n, writeTimeout, "add server "+name,
		func(ctx context.Context) (struct{}, error) { return struct{}{}, n.AddServerLocal(ctx, name, raftAddr) },
		func(ctx context.Context, leader memberv1.MemberServiceClient) (struct{}, error) {
			_, err := leader.AddServer(ctx, &memberv1.AddServerRequest{Name: name, RaftAddress: raftAddr})
			return struct{}{}, err
		})
	return err
}

// RemoveMember removes a member from the Raft configuration, through the leader. Removing an unknown member is not an error.
func (n *Node) RemoveMember(ctx context.Context, name string) error {
	_, err := toLeader(ctx, n, writeTimeout, "remove server "+name,
		func(ctx context.Context) (struct{}, error) { return struct{}{}, n.RemoveServerLocal(ctx, name) },
		func(ctx context.Context, leader memberv1.MemberServiceClient) (struct{}, error) {
			_, err := leader.RemoveServer(ctx, &memberv1.RemoveServerRequest{Name: name})
			return struct{}{}, err
		})
	return err
}

// AddServerLocal performs an [Node.AddMember]. It must be called on the leader.
func (n *Node) AddServerLocal(ctx context.Context, name, raftAddr string) error {
	if name == "" || raftAddr == "" {
		return errs.New(errs.Invalid, "a server needs a name and an address")
	}
	r := n.raft.Load()
	for _, s := range n.configuration() {
		switch {
		case string(s.ID) == name && string(s.Address) == raftAddr:
			return nil
		case string(s.Address) == raftAddr:
			return errs.New(errs.Conflict, "server %s has the address %s", s.ID, raftAddr).WithHint("remove it first, or give the new server another address")
		}
	}
	if n.suffrage(name) == raft.Voter {
		// A voter that moved keeps its vote.
		return n.awaitChange(ctx, "add server "+name, r.AddVoter(raft.ServerID(name), raft.ServerAddress(raftAddr), 0, changeTimeout))
	}
	return n.awaitChange(ctx, "add server "+name, r.AddNonvoter(raft.ServerID(name), raft.ServerAddress(raftAddr), 0, changeTimeout))
}

// RemoveServerLocal performs a [Node.RemoveMember]. It must be called on the leader.
func (n *Node) RemoveServerLocal(ctx context.Context, name string) error {
	r := n.raft.Load()
	if r.State() != raft.Leader {
		return n.notLeader()
	}
	if n.suffrage(name) < 0 {
		return nil
	}
	if name == n.config.Name && n.alone() {
		return errs.New(errs.Conflict, "server %s is the only one", name)
	}
	return n.awaitChange(ctx, "remove server "+name, r.RemoveServer(raft.ServerID(name), 0, changeTimeout))
}

// Servers returns the names of all voters and non-voters in this member's Raft configuration.
func (n *Node) Servers() []string {
	var names []string
	for _, s := range n.configuration() {
		names = append(names, string(s.ID))
	}
	return names
}

// Voters returns the names of the voters in this member's Raft configuration.
func (n *Node) Voters() []string {
	var names []string
	for _, s := range n.configuration() {
		if s.Suffrage == raft.Voter {
			names = append(names, string(s.ID))
		}
	}
	return names
}

func (n *Node) awaitChange(ctx context.Context, what string, future raft.Future) error {
	if err := await(ctx, future); err != nil {
		return raftError(what, err)
	}
	return nil
}

func (n *Node) statusOf(ctx context.Context, name string) (*provisionrv1.MemberStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	conn, err := n.config.Conns.Conn(ctx, name)
	if err != nil {
		return nil, err
	}
	return memberv1.NewMemberServiceClient(conn).Status(ctx, &memberv1.StatusRequest{})
}

// Members asks all members for their status concurrently, and returns the results sorted by name. A member that does not answer is reported
// as unreachable. The caller fills in this member's sessions.
func (n *Node) Members(ctx context.Context) ([]*provisionrv1.MemberStatus, error) {
	snapshot := n.config.Store.Read()
	known := map[string]*provisionrv1.Member{}
	for m := range snapshot.Members() {
		known[m.GetMetadata().GetName()] = m
	}
	for _, s := range n.configuration() {
		if known[string(s.ID)] == nil {
			known[string(s.ID)] = &provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: string(s.ID)}, RaftAddress: string(s.Address)}
		}
	}
	leader := n.Leader()
	all := make([]*provisionrv1.MemberStatus, len(known))
	var wg sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(known)) {
		wg.Go(func() {
			var status *provisionrv1.MemberStatus
			var err error
			if name == n.config.Name {
				status = n.Status()
			} else if status, err = n.statusOf(ctx, name); err != nil {
				status = &provisionrv1.MemberStatus{Health: state.MemberUnreachable}
			}
			// Report this member's view of the configuration, not each member's view of itself.
			status.Member = known[name]
			status.Leader = name == leader
			status.Voter = n.suffrage(name) == raft.Voter
			all[i] = status
		})
	}
	wg.Wait()
	return all, nil
}
