package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/provisionr/provisionr/server/state"
)

// admitRetry is how long to wait after a member could not be added to Raft.
const admitRetry = time.Second

// admission is the leader's loop that adds every server with a Member record to the Raft configuration. It acts on the current state,
// not on join events, so if the leader crashes during a join, the next leader adds the server. A changed address is updated the same
// way.
//
// It never removes an established member. The API's RemoveMember deletes the record and then the vote itself, and a server whose record
// is missing for another reason must not lose its vote.
type admission struct {
	store *state.Store
	raft  raftMembers
	log   *slog.Logger
	// failed has the last error of each member, which is logged once.
	failed map[string]string
}

// raftMembers is the part of consensus that admission uses.
type raftMembers interface {
	// AddMember does nothing if the member already has this address.
	AddMember(ctx context.Context, name, raftAddr string) error
	RemoveMember(ctx context.Context, name string) error
}

// run admits members during one term as leader.
func (a *admission) run(ctx context.Context) error {
	a.failed = map[string]string{}
	return runOnChange(ctx, a.store, a.admitAll, state.TableMembers, state.TableCluster)
}

// admitAll adds every member to Raft, and returns the delay before a retry, or 0. It skips members that have no copy of the data key
// (the key that encrypts the cluster's secrets), because they have not finished joining.
func (a *admission) admitAll(ctx context.Context) (again time.Duration) {
	s := a.store.Read()
	for m := range s.Members() {
		name := m.GetMetadata().GetName()
		if s.SealedKey().GetWrapped()[name] == nil {
			continue
		}
		err := a.raft.AddMember(ctx, name, m.GetRaftAddress())
		if err == nil && a.store.Read().Member(name) == nil {
			// The member's record was deleted during AddMember, so undo the addition.
			err = a.raft.RemoveMember(ctx, name)
		}
		if err == nil {
			delete(a.failed, name)
			continue
		}
		again = admitRetry
		if text := err.Error(); a.failed[name] != text && ctx.Err() == nil {
			a.failed[name] = text
			a.log.Warn("cannot add member to raft; trying again", "member", name, "error", err)
		}
	}
	return again
}
