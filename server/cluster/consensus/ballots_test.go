package consensus

import (
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// losesCandidates is a disk that fails while a vote is stored.
type losesCandidates struct{ raft.StableStore }

func (losesCandidates) Set(_, _ []byte) error { return syscall.EIO }

func (s *script) votesFor(candidate string, term, lastIndex uint64) bool {
	req := &raft.RequestVoteRequest{RPCHeader: ownHeader, Term: term, LastLogIndex: lastIndex, LastLogTerm: 1}
	req.Addr = []byte(candidate)
	var resp raft.RequestVoteResponse
	must(s, s.network.RequestVote("follower", "follower", req, &resp))
	return resp.Granted
}

func TestHalfStoredVoteElectsNoStaleLog(t *testing.T) {
	follow(t, func(s *script) {
		s.votesFor("a", 1, 0)
		s.send(history{1, 1, 1}, 0, 3, 3)
		disk := s.node.storage.votes.(*ballots)
		disk.StableStore = losesCandidates{disk.StableStore}
		if s.votesFor("b", 2, 3) || s.votesFor("a", 2, 1) {
			s.Error("a vote was granted")
		}
	})
}

func TestVoteOutlastsARestart(t *testing.T) {
	follow(t, func(s *script) {
		s.votesFor("a", 1, 0)
		s.stop()
		if s.start(); s.votesFor("b", 1, 0) || !s.votesFor("a", 1, 0) {
			s.Error("the vote has changed")
		}
	})
}
