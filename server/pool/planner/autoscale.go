package planner

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/scaling"
)

// Sizing is the leader's memory of its autoscaling decisions for one pool.
type Sizing struct {
	// At is the time of the latest decision.
	At      time.Time
	History scaling.History
}

// planScaling plans an Autoscale action if the pool has a scaling policy, has not expired, and the policy's interval has passed.
func (p *planner) planScaling(pool *provisionrv1.Pool) {
	name, policy := pool.GetMetadata().GetName(), pool.GetSpec().GetScaling()
	last := p.Sizings[name]
	if policy != nil && !pool.GetFleet().GetExpired() && p.due(last.At.Add(max(minPolling, policy.GetEvery().AsDuration()))) {
		p.add(Action{Op: Autoscale, Pool: name, History: last.History})
	}
}
