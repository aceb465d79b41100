package state

import (
	"strings"
	"sync/atomic"
)

// keptWrites is the length of a stretch in the chain of writes, of which the newest and the one before it are kept. A reader that falls
// further behind must make a complete pass.
const keptWrites = 16384

// undiffed are the tables that [Snapshot.Diff] leaves out, because few follow them.
const undiffed = TableProofs | TableBakes | TableLocks | TableAttributions | tableNames | tableApplied | tableTallies | tableObservations | tableVpnGaps

// Write identifies a row that was written or deleted.
type Write struct {
	Table Table
	// Progress means that a machine differs at most in its agent's status and its proven generation, as after most of its writes.
	Progress bool
	// Pool is [PoolOf] the row, which a snapshot without the row cannot tell.
	Pool string
	key  string
}

// Name returns the name of an object in a table that is keyed by name.
func (w Write) Name() string { return strings.TrimSuffix(w.key, "\x00") }

// Row returns the row as it is in a snapshot, or nil.
func (w Write) Row(s *Snapshot) any { return get[any](s, w.Table, []byte(w.key)) }

// writes is a chain, newest first. Snapshots and forks share the part of their past that they have in common. Its only change is that
// its old end is cut off.
type writes struct {
	Write
	earlier atomic.Pointer[writes]
	// number counts the writes before this one, and first is the oldest of its stretch.
	number uint64
	first  *writes
}

func (w *writes) with(write Write) *writes {
	next := &writes{Write: write}
	next.first = next
	if w == nil {
		return next
	}
	next.earlier.Store(w)
	if next.number = w.number + 1; next.number%keptWrites == 0 {
		w.first.earlier.Store(nil)
	} else {
		next.first = w.first
	}
	return next
}

// Mark stands for a snapshot in [Snapshot.Diff], without keeping its rows in memory.
type Mark struct{ last, lastProof *writes }

// Mark returns the snapshot's mark.
func (s *Snapshot) Mark() Mark { return Mark{s.meta.writes, s.meta.proofWrites} }

// Diff returns the rows that may differ between s and a marked snapshot, once each, without proofs and events. The other snapshot may be
// older, newer or of a fork. Diff reports false if it cannot tell, as after a restore. It leaves out what a [Carry] changes.
func (s *Snapshot) Diff(other Mark) ([]Write, bool) { return between(s.meta.writes, other.last) }

// DiffProofs is [Snapshot.Diff] for proofs. The name of each write is that of a machine whose proofs may differ.
func (s *Snapshot) DiffProofs(other Mark) ([]Write, bool) {
	return between(s.meta.proofWrites, other.lastProof)
}

// between returns the writes that only one of two chains has, or false if they have no common past.
func between(one, other *writes) ([]Write, bool) {
	var ours, theirs []Write
	for one != other {
		switch {
		case one == nil || other == nil:
			return nil, false
		case one.number > other.number:
			ours, one = append(ours, one.Write), one.earlier.Load()
		default:
			theirs, other = append(theirs, other.Write), other.earlier.Load()
		}
	}
	var rows []Write
	places := map[Write]int{}
	for _, w := range append(ours, theirs...) {
		row := Write{Table: w.Table, key: w.key}
		if at, seen := places[row]; seen {
			rows[at].Progress = rows[at].Progress && w.Progress
		} else {
			places[row] = len(rows)
			rows = append(rows, w)
		}
	}
	return rows, true
}
