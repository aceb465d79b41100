package desired

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// onlyResized reports whether a write changed nothing but a pool's size, for example from 100 to 101 machines. The existing machines
// then need at most a new member list and generation number, so most of them need not be updated immediately. row is the Pool, or the
// Revision (a stored version of its spec), that was written. d.was and d.is are the states before and after.
//
// The result is false while a change is being rolled out in stages (waves), and for a change that is forced on all machines at once.
func (d *comparison) onlyResized(row any) bool {
	was, is := d.was.s.Pool(state.PoolOf(row)), d.is.s.Pool(state.PoolOf(row))
	for _, p := range []*provisionrv1.Pool{was, is} {
		generation := p.GetMetadata().GetGeneration()
		inWaves, forced := state.Wanted(p, nil) != generation, p.GetRollout().GetAtOnce() == generation
		// Sizes 0 and 1 affect other settings: which pool creates a backup repository (repositoryRole), and whether a test restore
		// expects peers (hasPeers).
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
