package consensus

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// probeStagger returns how long the leader must be silent before the first follower tries to connect to it. The second follower waits
// twice as long, and so on, so that they do not start elections together and split the vote.
func (n *Node) probeStagger() time.Duration {
	return max(150*time.Millisecond, 2*n.config.CommitInterval)
}

// detectLeaderCrash starts an election as soon as a silent leader's host refuses connections, which means that the process is
// gone. A leader that is merely slow or cut off gets Raft's full timeouts. It runs until the node closes.
func (n *Node) detectLeaderCrash() {
	r, tick := n.raft.Load(), time.NewTicker(n.probeStagger()/3)
	defer tick.Stop()
	// The leader is remembered because Raft forgets it when another follower campaigns, even in vain.
	var leader raft.Server
	var contact time.Time
	for {
		if term, _ := n.leading.current(); term != nil {
			<-term.Done() // Sleep while this member leads: there is no leader to probe, and the ticks would be its most frequent wakeup.
		}
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		if latest := r.LastContact(); !latest.Equal(contact) {
			contact = latest
			leader.Address, leader.ID = r.LeaderWithID()
		}
		if leader.ID == "" || r.State() != raft.Follower || !n.probeIsDue(leader.ID, time.Since(contact)) {
			continue
		}
		switch err := n.probe(leader); {
		// The leader's process is alive. Stop probing until the next contact.
		case err == nil:
			leader = raft.Server{}
		// The process is gone, and this member has neither begun an election nor heard from a leader during the probe.
		case errors.Is(err, syscall.ECONNREFUSED) && r.State() == raft.Follower && r.LastContact().Equal(contact):
			n.config.Logger.Warn("the leader refuses connections; starting an election", "leader", leader.ID)
			n.transport.campaign(n.ctx)
			leader = raft.Server{}
		}
	}
}

func (n *Node) probeIsDue(leader raft.ServerID, silence time.Duration) bool {
	followers := slices.DeleteFunc(n.voters(), func(s raft.Server) bool { return s.ID == leader })
	rank := slices.IndexFunc(followers, func(s raft.Server) bool { return string(s.ID) == n.config.Name })
	return rank >= 0 && silence >= time.Duration(rank+1)*n.probeStagger()
}

func (n *Node) probe(s raft.Server) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.config.HeartbeatTimeout)
	defer cancel()
	conn, err := n.config.Dial(ctx, string(s.ID), string(s.Address))
	if err != nil {
		return err
	}
	return conn.Close()
}

// electSelfIfAlone lets the only voter lead without first waiting for a leader that cannot exist.
func (n *Node) electSelfIfAlone() {
	if n.alone() && n.suffrage(n.config.Name) == raft.Voter && n.raft.Load().State() == raft.Follower {
		n.transport.campaign(n.ctx)
	}
}
