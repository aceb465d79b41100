package poolview

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// unprovenDeparture reports a machine that has yet to prove what a shrink changes for it. Its peers and its firewall change only when the
// surplus machines go, which is after it has proven the generation. This gives up after [StallAfter], because servers of different
// versions may compile different hashes, and those of a busy pool may never stand still.
func (s *survey) unprovenDeparture(now time.Time) *obstacle {
	if s.goal.DesiredHash == nil || s.goal.Condition != Settled || !s.shrankLately(now) {
		return nil
	}
	for m := range s.view.snapshot.MachinesOf(s.pool.GetMetadata().GetName()) {
		if m.GetStatus().GetPhase() == ready && !hasProven(m.GetStatus().GetAgent(), s.goal.DesiredHash(s.view.snapshot, m.GetMetadata().GetName())) {
			return because(machinesBehind, "%s has yet to prove its configuration without the machines that have left", m.GetSpec().GetSlot())
		}
	}
	return nil
}

// shrankLately reports whether a surplus machine has just gone. In a pool with an autoscaler or jobs, machines go all the time.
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
