package consensus

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// voteInterval is how often the leader compares the members' votes with their records.
	voteInterval = 250 * time.Millisecond
	// maxLag is the number of log entries that a member may be behind and still count as caught up.
	maxLag = 256
)

// manageVotes promotes and demotes members whenever this member leads, until the node closes.
func (n *Node) manageVotes() {
	tick := time.NewTicker(voteInterval)
	defer tick.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		if !n.IsLeader() {
			continue
		}
		for _, s := range n.configuration() {
			if err := n.adjustVote(s); err != nil {
				n.config.Logger.Warn("cannot change the vote of a member; retrying", "member", s.ID, "error", err)
			}
		}
	}
}

// adjustVote promotes a member to voter once it has caught up, or demotes a voter whose record says that it is non-voting.
func (n *Node) adjustVote(s raft.Server) error {
	r, name := n.raft.Load(), string(s.ID)
	switch votes, wanted := s.Suffrage == raft.Voter, n.wantsVote(name); {
	case wanted && !votes && n.caughtUp(name):
		if n.suffrage(name) != raft.Nonvoter {
			return nil // It was removed during the status request.
		}
		n.config.Logger.Info("promoting a member that has caught up", "member", name)
		return n.awaitChange(n.ctx, "promote server "+name, r.AddVoter(s.ID, s.Address, 0, changeTimeout))
	case !wanted && votes && n.canDemote(name):
		if name == n.config.Name {
			// The next leader demotes this member.
			return n.TransferLocal(n.ctx, "")
		}
		n.config.Logger.Info("demoting a member that was started as non-voting", "member", name)
		return n.awaitChange(n.ctx, "demote server "+name, r.DemoteVoter(s.ID, 0, changeTimeout))
	}
	return nil
}

func (n *Node) wantsVote(name string) bool { return !n.config.Store.Read().Member(name).GetNonVoting() }

// canDemote reports whether all other voters have caught up and at least one of them will keep its vote.
func (n *Node) canDemote(name string) (voterRemains bool) {
	for _, s := range n.configuration() {
		other := string(s.ID)
		if other == name || s.Suffrage != raft.Voter {
			continue
		}
		if other != n.config.Name && !n.caughtUp(other) {
			return false
		}
		voterRemains = voterRemains || n.wantsVote(other)
	}
	return voterRemains
}

func (n *Node) caughtUp(name string) bool {
	status, err := n.statusOf(n.ctx, name)
	return err == nil && status.GetAppliedIndex()+maxLag >= n.config.Store.Read().Version().GetIndex()
}

// configuration returns the members in the latest Raft configuration that this member has.
func (n *Node) configuration() []raft.Server {
	return n.raft.Load().GetConfiguration().Configuration().Servers
}

func (n *Node) voters() []raft.Server {
	return slices.DeleteFunc(slices.Clone(n.configuration()), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}
