package planner

import (
	"encoding/hex"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// UpgradeGrace is how long an agent may take to upgrade and reconnect.
const UpgradeGrace = 3 * time.Minute

// upgradeOldAgents upgrades agents that predate turns, one machine of a pool at a time. If an upgrade does not take effect, it warns and
// upgrades no others.
func (b *budget) upgradeOldAgents(p *planner) {
	if !p.hasTurns || p.AgentProgram == nil {
		return
	}
	var next *provisionrv1.Machine
	for number := range state.Numbers(b.pool) {
		m := b.slots[number].machine()
		id, agent := m.GetMetadata().GetName(), m.GetStatus().GetAgent()
		if agent == nil || agent.GetTakesTurns() || !p.Presence[id].Connected || m.GetStatus().GetPhase() != ready {
			continue
		}
		if asked := p.recall(id).Upgraded; !asked.IsZero() {
			if p.due(asked.Add(UpgradeGrace)) {
				p.warn("AgentOutdated", b.pool.GetMetadata().GetName(), m, "the agent of "+m.GetSpec().GetSlot()+
					" is of an earlier release and could not be upgraded: it restarts services without waiting for a turn; see `provisionr agents upgrade`")
			}
			return
		}
		if program := p.AgentProgram(state.Architecture(m)); next == nil && program != nil && hex.EncodeToString(program) != agent.GetProgram() {
			next = m
		}
	}
	if next != nil {
		p.add(Action{Op: UpgradeAgent, Pool: b.pool.GetMetadata().GetName(), Machine: next.GetMetadata().GetName()})
	}
}

// machine returns the slot's holder. The slot may be nil.
func (s *slot) machine() *provisionrv1.Machine {
	if s == nil {
		return nil
	}
	return s.holder
}
