package planner

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

// planExpiry handles a temporary pool, whose manifest sets a time to live (spec.ttl). It plans a warning event shortly before the pool
// expires, and an [Expire] action, which leads to the pool's deletion, once the time has passed.
func (p *planner) planExpiry(ps *poolState) {
	name, spec, fleet := ps.name, ps.pool.GetSpec(), ps.pool.GetFleet()
	if fleet.GetExpires() == nil || p.brakesOn(ps, nil).Stop(brake.ExpirePool) {
		return
	}
	switch end := fleet.GetExpires().AsTime(); {
	case fleet.GetExpired() && spec.GetJobs() != nil && len(ps.holders)+ps.leaving > 0:
		// Its machines are finishing their jobs.
	case p.due(end) && brake.OnAny(p.Snapshot, ps.pool).Stop(brake.ExpirePool):
	case p.due(end):
		p.add(Action{Op: Expire, Pool: name})
	case p.due(end.Add(-findings.ExpiryWarning(ps.pool))):
		p.record(event.PoolExpiring.New(name,
			fmt.Sprintf("pool %s is deleted at %s; to keep it, change or remove spec.ttl", name, state.Moment(end))))
	}
}
