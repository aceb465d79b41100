package state

import "strings"

// maxWrites bounds the chain of writes that a snapshot refers to. A full chain is dropped, which costs each reader one complete pass.
const maxWrites = 16384

// undiffed are the tables that [Snapshot.Diff] leaves out, because few follow them.
const undiffed = TableProofs | TableBakes | tableNames | tableApplied | tableTallies | tableObservations | tableVpnGaps

// Write identifies a row that was written or deleted.
type Write struct {
	Table Table
	// Progress means that a machine differs at most in its agent's status and its proven generation, as after most of its writes.
	Progress bool
	key      string
}

// Name returns the name of an object in a table that is keyed by name.
func (w Write) Name() string { return strings.TrimSuffix(w.key, "\x00") }

// Row returns the row as it is in a snapshot, or nil.
func (w Write) Row(s *Snapshot) any { return get[any](s, w.Table, []byte(w.key)) }

// writes is an immutable chain, newest first. Snapshots and forks share the part of their past that they have in common.
type writes struct {
	Write
	earlier *writes
	length  int
}

func (w *writes) with(next Write) *writes {
	if w == nil || w.length == maxWrites {
		return &writes{Write: next, length: 1}
	}
	return &writes{Write: next, earlier: w, length: w.length + 1}
}

// Mark stands for a snapshot in [Snapshot.Diff], without keeping its rows in memory.
type Mark struct{ last, lastProof *writes }

// Mark returns the snapshot's mark.
func (s *Snapshot) Mark() Mark { return Mark{s.meta.writes, s.meta.proofWrites} }

// Diff returns the rows that may differ between s and a marked snapshot, once each, without proofs and events. The other snapshot may be
// older, newer or of a fork. Diff reports false if it cannot tell, as after a restore.
func (s *Snapshot) Diff(other Mark) ([]Write, bool) { return between(s.meta.writes, other.last) }

// DiffProofs is [Snapshot.Diff] for proofs. The name of each write is that of a machine whose proofs may differ.
func (s *Snapshot) DiffProofs(other Mark) ([]Write, bool) {
	return between(s.meta.proofWrites, other.lastProof)
}

// between returns the writes that only one of two chains has, or false if they have no common past.
func between(one, other *writes) ([]Write, bool) {
	common, b := one, other
	for common != b {
		switch {
		case common == nil || b == nil:
			return nil, false
		case common.length > b.length:
			common = common.earlier
		default:
			b = b.earlier
		}
	}
	if common == nil && one != other {
		return nil, false
	}
	var rows []Write
	places := map[Write]int{}
	for _, w := range []*writes{one, other} {
		for ; w != common; w = w.earlier {
			row := Write{Table: w.Table, key: w.key}
			if at, seen := places[row]; seen {
				rows[at].Progress = rows[at].Progress && w.Progress
			} else {
				places[row] = len(rows)
				rows = append(rows, w.Write)
			}
		}
	}
	return rows, true
}
