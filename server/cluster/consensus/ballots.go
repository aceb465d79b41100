package consensus

import "github.com/hashicorp/raft"

// The keys under which Raft keeps its term and its last vote.
const currentTerm, voteTerm, voteCandidate = "CurrentTerm", "LastVoteTerm", "LastVoteCand"

// ballots reverses the two writes of a vote. Raft stores the term first, so a crash or a failed write would leave a vote in the new term
// for the previous candidate, which Raft then repeats without comparing logs. A candidate without its term is harmless, because the
// current term is already past the stored one.
type ballots struct {
	raft.StableStore
	// term is that of the vote being stored.
	term uint64
}

func (b *ballots) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTerm {
		b.term = value
		return nil
	}
	return b.StableStore.SetUint64(key, value)
}

func (b *ballots) Set(key, value []byte) error {
	if err := b.StableStore.Set(key, value); err != nil || string(key) != voteCandidate {
		return err
	}
	return b.StableStore.SetUint64([]byte(voteTerm), b.term)
}
