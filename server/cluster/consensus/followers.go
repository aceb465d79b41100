package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// progress records the newest AppendEntries requests that a follower has accepted. The leader's transport gives each request that it
// sends a sequence number.
type progress struct {
	// any includes heartbeats, which a follower accepts whatever the state of its log and disk.
	any uint64
	// replication counts only requests that brought the follower up to the commit index.
	replication uint64
}

// AppendEntries sends a request to a follower and records the follower's progress. Except for heartbeats, it returns only once the
// leader's own log is synced to disk: the leader syncs while it replicates (see overlap.go), and Raft may commit as soon as it has the
// response.
func (r *relay) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	number := r.sent.Add(1)
	heartbeat := req.PrevLogEntry == 0 && len(req.Entries) == 0
	err := r.NetworkTransport.AppendEntries(id, to, req, resp)
	if err == nil && !heartbeat {
		err = r.synced()
	}
	if err == nil && resp.Success {
		r.mu.Lock()
		defer r.mu.Unlock()
		p := r.accepted[id]
		p.any = max(p.any, number)
		reachesCommitIndex := req.PrevLogEntry+uint64(len(req.Entries)) >= req.LeaderCommitIndex
		if !heartbeat && reachesCommitIndex {
			p.replication = number
		}
		r.accepted[id] = p
	}
	return err
}

func (r *relay) progressOf(id raft.ServerID) progress {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.accepted[id]
}

// confirmedAfter reports whether a majority of the voters, counting the leader, has accepted a request whose sequence number is higher
// than number. If so, this member was still the leader after it sent request number.
func (r *relay) confirmedAfter(number uint64, leader string, voters []raft.Server) bool {
	confirmed := 0
	for _, s := range voters {
		if string(s.ID) == leader || r.progressOf(s.ID).any > number {
			confirmed++
		}
	}
	return confirmed > len(voters)/2
}

// firstToReplicate waits until one of the followers accepts a new request that brings it up to the commit index.
func (r *relay) firstToReplicate(ctx context.Context, followers []raft.Server) (first raft.Server, found bool) {
	before := r.sent.Load()
	found = poll(ctx, commitTimeout/2, func() bool {
		for _, first = range followers {
			if r.progressOf(first.ID).replication > before {
				return true
			}
		}
		return false
	})
	return first, found
}

// poll reports whether a condition came true before ctx ended.
func poll(ctx context.Context, interval time.Duration, condition func() bool) bool {
	for tick := time.Tick(interval); !condition(); {
		select {
		case <-ctx.Done():
			return false
		case <-tick:
		}
	}
	return true
}
