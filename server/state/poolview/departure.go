package poolview

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// unprovenDeparture returns an obstacle to the pool's Settled condition if the pool has just shrunk, and a remaining machine has not
// yet proven its new desired state. That machine's peers and firewall change only when the surplus machines are gone, which is after it
// has proven the generation.
//
// The obstacle expires after [StallAfter], because servers of different versions may compute different hashes for a desired state, and
// the hashes in a busy pool may never stop changing.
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
