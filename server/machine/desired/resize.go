package desired

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// onlyResized reports whether the write of row, a Pool or a Revision, is a plain resize: for the pool's existing machines it changes at
// most the member list and the generation number. It returns false during a rollout in waves, and for a generation that is forced on
// all machines at once.
func (d *comparison) onlyResized(row any) bool {
	was, is := d.was.s.Pool(state.PoolOf(row)), d.is.s.Pool(state.PoolOf(row))
	for _, p := range []*provisionrv1.Pool{was, is} {
		generation := p.GetMetadata().GetGeneration()
		inWaves, forced := state.Wanted(p, nil) != generation, p.GetRollout().GetAtOnce() == generation
		// Backups and drills treat an empty pool and a single machine specially.
		if inWaves || forced || p.GetSpec().GetSize() < 2 {
			return false
		}
	}
	current := d.is.s.CurrentRevision(is)
	if written, ok := row.(*provisionrv1.Revision); ok && !state.SameButForSize(written, current) {
		return false
	}
	samePause := d.was.s.Paused(was) == d.is.s.Paused(is)
	return samePause && state.SameButForSize(d.was.s.CurrentRevision(was), current) && state.OnlyResized(was, is)
}
