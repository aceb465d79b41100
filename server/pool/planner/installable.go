package planner

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// installCheckLasts is how long the result of a CheckInstall counts before the machine is asked again.
const installCheckLasts = time.Minute

// InstallCheck is the result of a CheckInstall.
type InstallCheck struct {
	At         time.Time
	Generation uint64
	// Obstacle is why a new machine could not install the packages of that generation, or "".
	Obstacle string
}

// awaitsInstallCheck reports whether a machine that is about to be deleted must first say if its successor can install the pool's packages,
// and plans to ask it. Asking this late keeps the answer fresh, and spares a large pool from refreshing all its package lists at once.
func (p *planner) awaitsInstallCheck(ps *poolState, m *provisionrv1.Machine) bool {
	if !poolview.Works(m) || len(replace.PackagesToCheck(p.Snapshot, ps.poolFor(p, m), m)) == 0 {
		return false
	}
	id, generation := m.GetMetadata().GetName(), state.Wanted(ps.pool, m)
	if last := p.recall(id).Install; last.Generation == generation && !p.due(last.At.Add(installCheckLasts)) {
		return last.Obstacle != ""
	}
	p.add(Action{Op: CheckInstall, Machine: id, Generation: generation})
	return true
}

// installWarning returns why a working machine stays although it is to be replaced, or nil. While it stays, it is asked again and again.
func (p *planner) installWarning(ps *poolState, s *slot) *provisionrv1.Failure {
	m, id := s.holder, s.holder.GetMetadata().GetName()
	work := p.works[id]
	deletedFirst := s.Cause != replace.None && s.Order == replace.DeleteFirst || work.Action == "replace" && !work.Settles
	if !deletedFirst || !poolview.Works(m) {
		return nil
	}
	last := p.recall(id).Install
	if last.Obstacle == "" || last.Generation != state.Wanted(ps.pool, m) {
		return nil
	}
	if p.due(last.At.Add(installCheckLasts)) {
		p.add(Action{Op: CheckInstall, Machine: id, Generation: last.Generation, Pool: ps.name})
	}
	return replace.InstallWarning(m, last.Obstacle)
}
