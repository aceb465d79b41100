package desired

import (
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// onlyResized reports whether a written pool or revision brings the pool's machines at most other members and a new generation number.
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
	samePause := d.was.s.Paused(was) == d.is.s.Paused(is) && slices.Equal(was.GetRollout().GetHeldDomains(), is.GetRollout().GetHeldDomains())
	return samePause && state.SameButForSize(d.was.s.CurrentRevision(was), current) && proto.Equal(withoutSize(was), withoutSize(is))
}

// withoutSize returns a pool without the fields that a resize writes.
func withoutSize(p *provisionrv1.Pool) *provisionrv1.Pool {
	p = state.ShallowCopy(p)
	p.Metadata = &provisionrv1.Metadata{Uid: p.GetMetadata().GetUid(), Deleted: p.GetMetadata().GetDeleted()}
	p.Status, p.Rollout, p.Fleet, p.Origin = nil, nil, nil, nil
	p.Spec = state.ShallowCopy(p.Spec)
	p.Spec.Size = 0
	return p
}
