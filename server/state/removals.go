package state

import (
	"slices"
	"sync"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// MaxRemovals sizes a store's log of deleted objects. When the log exceeds twice this length, it is trimmed to this length.
const MaxRemovals = 8192

// Removal records that an object was deleted.
type Removal struct {
	Table      Table
	Name, Pool string
	index      uint64
}

// removals is a log of recent deletions, which lets a watch resume from a Raft log index. It is not persisted: each server derives it
// from the entries that it applies.
type removals struct {
	mu   sync.Mutex
	rows []Removal
	// since is the log index after which every removal is remembered.
	since uint64
}

// Removals returns the objects deleted after a log index, up to a snapshot. It reports false if some are no longer remembered.
func (s *Store) Removals(after uint64, until *Snapshot) ([]Removal, bool) {
	r, last := &s.removals, until.Version().GetIndex()
	r.mu.Lock()
	defer r.mu.Unlock()
	if after < r.since || after > last {
		return nil, false
	}
	return slices.DeleteFunc(slices.Clone(r.rows), func(row Removal) bool { return row.index <= after || row.index > last }), true
}

func (r *removals) add(rows []Removal, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, row := range rows {
		row.index = index
		r.rows = append(r.rows, row)
	}
	if drop := len(r.rows) - MaxRemovals; drop > MaxRemovals {
		r.since = r.rows[drop-1].index
		r.rows = slices.Delete(r.rows, 0, drop)
	}
}

func (r *removals) reset(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rows, r.since = nil, index
}

// PoolOf returns the name of the pool that a row is or belongs to, or "".
func PoolOf(row any) string {
	switch row := row.(type) {
	case *provisionrv1.Pool:
		return row.GetMetadata().GetName()
	case *provisionrv1.Machine:
		return row.GetSpec().GetPool()
	case interface{ GetPool() string }:
		return row.GetPool()
	}
	return ""
}
