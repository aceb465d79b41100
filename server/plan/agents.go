package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
)

const agentTooOld = "the agent is too old for this spec"

// tooOld reports whether a machine's agent last stated a level below the given one.
func tooOld(m *provisionrv1.Machine, level uint32) bool {
	agent := m.GetStatus().GetAgent()
	return agent != nil && agent.GetLevel() < level
}

// oldAgents returns the slots whose machines stay in a pool, and have an agent that would not understand its spec.
func oldAgents(after *state.Snapshot, pool *provisionrv1.Pool) map[string]bool {
	slots, level := map[string]bool{}, feature.AgentLevel(pool.GetSpec())
	for m := range after.MachinesOf(pool.GetMetadata().GetName()) {
		if tooOld(m, level) && state.Living(m) && state.Stays(pool, m.GetSpec().GetIndex()) {
			slots[m.GetSpec().GetSlot()] = true
		}
	}
	return slots
}

// oldAgentWarnings warns of the agents that a pool's spec makes the servers upgrade.
func oldAgentWarnings(after *state.Snapshot, pool *provisionrv1.Pool) []string {
	slots := slices.Sorted(maps.Keys(oldAgents(after, pool)))
	if len(slots) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s on %s: the servers upgrade it when the change reaches the machine, which keeps its state until then; "+
		"to upgrade now, run `%s`", agentTooOld, text.Few(slots), feature.UpgradeCommand(pool.GetMetadata().GetName()))}
}
