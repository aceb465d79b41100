package planner

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// installCheckTTL is how long the result of a CheckInstall action is cached.
const installCheckTTL = time.Minute

// InstallCheck is an agent's cached answer to the question whether a new machine could install the pool's packages. The leader asks
// (with a [CheckInstall] action) before it deletes a working machine in order to replace it. If a pinned version has left its
// repository, for example, the replacement could never start, so the old machine stays.
type InstallCheck struct {
	At         time.Time
	Generation uint64
	// Obstacle is why a new machine could not install the packages of that generation, or "".
	Obstacle string
}

// awaitsInstallCheck reports whether deleting m must wait until its agent confirms that a new machine could install the pool's
// packages. It plans that check unless a result is cached. Checking just before the deletion keeps the result fresh, and avoids
// refreshing the package lists of a whole large pool at once.
func (p *planner) awaitsInstallCheck(ps *poolState, m *provisionrv1.Machine) bool {
	if !poolview.Works(m) || len(replace.PackagesToCheck(p.Snapshot, ps.targetPool(p, m), m)) == 0 {
		return false
	}
	id, generation := m.GetMetadata().GetName(), state.Wanted(ps.pool, m)
	if last := p.memoryOf(id).Install; last.Generation == generation && !p.due(last.At.Add(installCheckTTL)) {
		return last.Obstacle != ""
	}
	p.add(Action{Op: CheckInstall, Machine: id, Generation: generation})
	return true
}

// installWarning returns a warning if a failed install check blocks the replacement of the slot's working machine, or nil. It plans to
// repeat the check whenever the result expires.
func (p *planner) installWarning(ps *poolState, s *slot) *provisionrv1.Failure {
	m, id := s.holder, s.holder.GetMetadata().GetName()
	work := p.works[id]
	// The check matters only if the machine is deleted before its successor starts: by the rollout, or by a workflow's replace step
	// that has not finished (Settles).
	deletedFirst := s.Cause != replace.None && s.Order == replace.DeleteFirst || work.Action == "replace" && !work.Settles
	if !deletedFirst || !poolview.Works(m) {
		return nil
	}
	last := p.memoryOf(id).Install
	if last.Obstacle == "" || last.Generation != state.Wanted(ps.pool, m) {
		return nil
	}
	if p.due(last.At.Add(installCheckTTL)) {
		p.add(Action{Op: CheckInstall, Machine: id, Generation: last.Generation, Pool: ps.name})
	}
	return replace.InstallWarning(m, last.Obstacle)
}
