package planner

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/scaling"
)

// Sizing is what a leader remembers of its decisions about a pool's size.
type Sizing struct {
	// At is the time of the last one.
	At      time.Time
	History scaling.History
}

// planScaling plans the next decision about a pool's size.
func (p *planner) planScaling(pool *provisionrv1.Pool) {
	name, policy := pool.GetMetadata().GetName(), pool.GetSpec().GetScaling()
	last := p.Sizings[name]
	if policy != nil && !pool.GetFleet().GetExpired() && p.due(last.At.Add(max(minPolling, policy.GetEvery().AsDuration()))) {
		p.add(Action{Op: Autoscale, Pool: name, History: last.History})
	}
}
