package consensus

import "github.com/hashicorp/raft"

// The keys under which Raft keeps its term and its last vote.
const currentTerm, voteTerm, voteCandidate = "CurrentTerm", "LastVoteTerm", "LastVoteCand"

// orderedVoteStore reverses the order of the two writes with which Raft stores a vote, so that the candidate is written before the
// term. In Raft's order, a crash or failed write in between would record a vote in the new term for the previous candidate, which Raft
// then grants again without comparing logs. A new candidate with an old term is harmless, because the current term is already past that
// term.
type orderedVoteStore struct {
	raft.StableStore
	// term is the term of the vote that is being stored, buffered until the candidate is written.
	term uint64
}

func (b *orderedVoteStore) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTerm {
		b.term = value
		return nil
	}
	return b.StableStore.SetUint64(key, value)
}

func (b *orderedVoteStore) Set(key, value []byte) error {
	if err := b.StableStore.Set(key, value); err != nil || string(key) != voteCandidate {
		return err
	}
	return b.StableStore.SetUint64([]byte(voteTerm), b.term)
}
