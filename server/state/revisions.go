package state

import (
	"iter"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Revision returns a pool's specification at a generation, or nil if it is not retained.
func (s *Snapshot) Revision(pool string, generation uint64) *provisionrv1.Revision {
	return get[*provisionrv1.Revision](s, TableRevisions, appendUint(key(pool), generation))
}

// Revisions yields the revisions of a pool that are kept, oldest first.
func (s *Snapshot) Revisions(pool string) iter.Seq[*provisionrv1.Revision] {
	return scan[*provisionrv1.Revision](s, TableRevisions, idIndex, key(pool))
}

// LastProven returns the newest generation of a pool that was true on all its machines, beside one that does not count, or nil.
func (s *Snapshot) LastProven(pool string, beside uint64) *provisionrv1.Revision {
	var last *provisionrv1.Revision
	for r := range s.Revisions(pool) {
		if r.GetProven() && r.GetGeneration() != beside {
			last = r
		}
	}
	return last
}

// Wanted returns the generation of its pool that a machine is to have: the settled one, or a newer one that it was given before
// the others. Without a machine it is that of one that joins.
func Wanted(p *provisionrv1.Pool, m *provisionrv1.Machine) uint64 {
	if p.GetRollout() == nil {
		return p.GetMetadata().GetGeneration()
	}
	return max(p.GetRollout().GetSettled(), m.GetStatus().GetRelease())
}

// AtOnce says whether a person had a machine take its pool's present generation without waiting for a turn. It ends when that is
// proven on it.
func AtOnce(p *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	generation := p.GetMetadata().GetGeneration()
	return generation != 0 && p.GetRollout().GetAtOnce() == generation && m.GetStatus().GetProvenGeneration() != generation
}

// PoolAt returns a pool as it was at a generation. One that is not kept, or is the present one, gives the pool itself.
func (s *Snapshot) PoolAt(p *provisionrv1.Pool, generation uint64) *provisionrv1.Pool {
	if generation == p.GetMetadata().GetGeneration() {
		return p
	}
	r := s.Revision(p.GetMetadata().GetName(), generation)
	if r == nil {
		return p
	}
	m := proto.CloneOf(p.GetMetadata())
	m.Generation = generation
	return &provisionrv1.Pool{
		ApiVersion: p.GetApiVersion(), Kind: p.GetKind(), Metadata: m, Spec: r.GetSpec(), Status: p.GetStatus(), Rollout: p.GetRollout(), Fleet: p.GetFleet(),
	}
}

// PoolOf returns the pool of a machine as the machine is to know it, or nil.
func (s *Snapshot) PoolOf(m *provisionrv1.Machine) *provisionrv1.Pool {
	p := s.Pool(m.GetSpec().GetPool())
	if p == nil {
		return nil
	}
	return s.PoolAt(p, Wanted(p, m))
}
