package state

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// undone returns the generations of a pool that were taken back: those between an undo and its target, and earlier ones that gave
// machines the same. An undo that was itself taken back does not count.
func (s *Snapshot) undone(pool string) map[uint64]bool {
	undone := map[uint64]bool{}
	var undo *provisionrv1.Revision
	var rejected []*provisionrv1.Revision
	for _, r := range slices.Backward(slices.Collect(s.Revisions(pool))) {
		if undo != nil && r.GetGeneration() > undo.GetUndo().GetTo() {
			undone[r.GetGeneration()] = true
			if r.GetUndo() == nil && !SameOnMachines(r, undo) {
				rejected = append(rejected, r)
			}
			continue
		}
		undone[r.GetGeneration()] = slices.ContainsFunc(rejected, func(bad *provisionrv1.Revision) bool { return SameOnMachines(r, bad) })
		if r.GetUndo() != nil {
			undo = r
		}
	}
	return undone
}

// UndoTarget returns the revision that an undo goes back to, or nil: the last proven one before the pool's current configuration that
// was not itself undone. If that configuration is a return to it, still under way, going back [Snapshot.Differs] in nothing.
func (s *Snapshot) UndoTarget(p *provisionrv1.Pool) *provisionrv1.Revision {
	return s.undoTarget(p, s.undone(p.GetMetadata().GetName()))
}

// KeptForUndo is [Snapshot.UndoTarget] for the state machine, which must keep the same history as older servers do.
func (s *Snapshot) KeptForUndo(p *provisionrv1.Pool) *provisionrv1.Revision {
	if s.FeatureLevel() < LevelUndone {
		return s.undoTarget(p, nil)
	}
	return s.UndoTarget(p)
}

func (s *Snapshot) undoTarget(p *provisionrv1.Pool, undone map[uint64]bool) *provisionrv1.Revision {
	current := s.CurrentRevision(p)
	proven, changedSince := false, false
	for _, r := range slices.Backward(slices.Collect(s.Revisions(current.GetPool()))) {
		differs := s.Differs(current, r)
		changedSince = changedSince || differs
		switch {
		case !r.GetProven(), undone[r.GetGeneration()]:
		case !changedSince:
			proven = true
		case differs || !proven:
			return r
		}
	}
	return nil
}

// RollbackTarget returns the revision to go back to when a pool's current generation fails. It is nil if that generation brought no
// change to blame, or is an undo: only a person goes further back.
func (s *Snapshot) RollbackTarget(p *provisionrv1.Pool) *provisionrv1.Revision {
	current, undone := s.CurrentRevision(p), s.undone(p.GetMetadata().GetName())
	var last *provisionrv1.Revision
	for r := range s.Revisions(current.GetPool()) {
		if r.GetProven() && !undone[r.GetGeneration()] && r.GetGeneration() != current.GetGeneration() {
			last = r
		}
	}
	if last == nil || current.GetUndo() != nil || !s.Differs(current, last) {
		return nil
	}
	return last
}

// Differs reports whether going back from the current revision to an earlier one would change the pool.
func (s *Snapshot) Differs(current, earlier *provisionrv1.Revision) bool {
	return !maps.Equal(current.GetSecrets(), s.KeptSecrets(earlier)) || !proto.Equal(current.GetNetwork(), earlier.GetNetwork()) ||
		current.GetPackageLock() != earlier.GetPackageLock() || !proto.Equal(Reverted(current.GetSpec(), earlier.GetSpec()), current.GetSpec())
}
