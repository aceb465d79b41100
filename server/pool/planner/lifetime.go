package planner

import (
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// expiryWarning is how long before its end a pool warns. A short-lived pool warns for the last quarter of its life.
const expiryWarning = time.Hour

// planExpiry plans to end a pool whose ttl is over, and warns before that.
func (p *planner) planExpiry(b *budget) {
	name, spec, fleet := b.pool.GetMetadata().GetName(), b.pool.GetSpec(), b.pool.GetFleet()
	if fleet.GetExpires() == nil || p.Snapshot.Paused(b.pool) {
		return
	}
	switch end := fleet.GetExpires().AsTime(); {
	case fleet.GetExpired() && spec.GetJobs() != nil && len(p.holders)+b.leaving > 0:
		// Its machines are finishing their jobs.
	case p.due(end) && slices.ContainsFunc(slices.Collect(b.view.Slots()), poolview.Slot.HeldByHand):
	case p.due(end):
		p.add(Action{Op: Expire, Pool: name})
	case p.due(end.Add(-min(expiryWarning, spec.GetTtl().AsDuration()/4))):
		p.warn("PoolExpiring", name, nil, fmt.Sprintf("pool %s is deleted at %s; to keep it, change or remove spec.ttl", name, state.Moment(end)))
	}
}
