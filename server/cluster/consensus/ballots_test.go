package consensus

import (
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// failingCandidateStore is a vote store that fails to write a vote's candidate, but can write its term.
type failingCandidateStore struct{ raft.StableStore }

func (failingCandidateStore) Set(_, _ []byte) error { return syscall.EIO }

// votesFor sends the follower a vote request, and reports whether the vote was granted.
func (s *fakeLeader) votesFor(candidate string, term, lastIndex uint64) bool {
	req := &raft.RequestVoteRequest{RPCHeader: ownHeader, Term: term, LastLogIndex: lastIndex, LastLogTerm: 1}
	req.Addr = []byte(candidate)
	var resp raft.RequestVoteResponse
	must(s, s.network.RequestVote("follower", "follower", req, &resp))
	return resp.Granted
}

// The follower votes for a in term 1, and then fails to store a vote for b in term 2. That must not look like a vote for a in term 2,
// because a's log is stale.
func TestHalfStoredVoteElectsNoStaleLog(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		s.votesFor("a", 1, 0)
		// The follower gets three committed entries of term 1. Below, b's log ends at index 3 and a's at index 1.
		s.send(history{1, 1, 1}, 0, 3, 3)
		disk := s.node.storage.votes.(*orderedVoteStore)
		disk.StableStore = failingCandidateStore{disk.StableStore}
		if s.votesFor("b", 2, 3) || s.votesFor("a", 2, 1) {
			s.Error("a vote was granted")
		}
	})
}

func TestVoteOutlastsARestart(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		s.votesFor("a", 1, 0)
		s.stop()
		s.start()
		if s.votesFor("b", 1, 0) || !s.votesFor("a", 1, 0) {
			s.Error("after a restart, want the vote of term 1 to stay with a")
		}
	})
}
