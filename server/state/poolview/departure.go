package poolview

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// unprovenDeparture returns the reason why a pool that has just shrunk is not yet Settled (finished with its change), or nil.
//
// For example, when web-3 is removed, web-1 and web-2 are verified ("proven") for the new size while web-3 still exists. Only when
// web-3 is gone do their lists of peers and their firewalls change, and a caller must also wait until that configuration is proven.
//
// The wait ends after [StallAfter], because servers of different versions may compute different hashes for a machine's configuration,
// and the hashes in a busy pool may never stop changing.
func (s *survey) unprovenDeparture(now time.Time) *obstacle {
	if s.goal.DesiredHash == nil || s.goal.Condition != Settled || !s.shrankLately(now) {
		return nil
	}
	for m := range s.view.snapshot.MachinesOf(s.pool.GetMetadata().GetName()) {
		if m.GetStatus().GetPhase() == ready && !hasProven(m.GetStatus().GetAgent(), s.goal.DesiredHash(s.view.snapshot, m.GetMetadata().GetName())) {
			return newObstacle(machinesBehind, "%s has yet to prove its configuration without the machines that have left", m.GetSpec().GetSlot())
		}
	}
	return nil
}

// shrankLately reports whether a machine beyond the pool's size was deleted recently. It is always false for a pool with an autoscaler
// or jobs, where that happens constantly.
func (s *survey) shrankLately(now time.Time) bool {
	if autoscales(s.pool) || s.pool.GetSpec().GetJobs() != nil {
		return false
	}
	for m := range s.view.snapshot.MachinesOf(s.pool.GetMetadata().GetName()) {
		if m.GetStatus().GetPhase() == gone && recent(now, m.GetStatus().GetSince()) && !state.Stays(s.pool, m.GetSpec().GetIndex()) {
			return true
		}
	}
	return false
}

// hasProven reports whether an agent has applied and proven a desired state. An older agent reports only what it has applied.
func hasProven(agent *provisionrv1.AgentStatus, hash string) bool {
	return agent.GetConverged() && agent.GetDesiredHash() == hash && (agent.ProvenHash == nil || agent.GetProvenHash() == hash)
}
