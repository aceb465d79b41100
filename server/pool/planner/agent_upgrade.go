package planner

import (
	"encoding/hex"
	"fmt"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
)

// UpgradeGrace is how long an agent may take to upgrade and reconnect.
const UpgradeGrace = 3 * time.Minute

// upgradeOldAgents plans to upgrade agents that lack a feature which the pool needs, one machine of the pool at a time. If an upgrade
// has not taken effect after UpgradeGrace, it warns and upgrades no further agents.
//
// Agents and the cluster each have a feature level, a number that rises with new features. An agent is also too old if it does not
// "take turns", which means waiting for the leader's permission before it restarts services.
func (ps *poolState) upgradeOldAgents(p *planner) {
	if !p.hasTurns || p.AgentProgram == nil {
		return
	}
	var next *provisionrv1.Machine
	for _, s := range ps.stale { // A slot with an old agent always remains in this list of slots to plan.
		m := s.holder
		reason := ps.agentUpgradeReason(p, m)
		if reason == "" {
			continue
		}
		id, pool := m.GetMetadata().GetName(), ps.name
		// This agent has already been asked to upgrade. Wait for it, or warn once its time is up. In both cases, start no other
		// upgrade.
		if asked := p.memoryOf(id).Upgraded; !asked.IsZero() {
			if ps.upgrading = !p.due(asked.Add(UpgradeGrace)); !ps.upgrading {
				p.warn("AgentOutdated", pool, m, fmt.Sprintf("the agent of %s is of an earlier release and could not be upgraded: %s; run `%s`",
					m.GetSpec().GetSlot(), reason, feature.UpgradeCommand(pool)))
			}
			return
		}
		program := p.AgentProgram(state.Architecture(m))
		// Pick the first connected agent for which the servers have a different binary than the one that it runs.
		if next == nil && p.Presence[id].Connected && program != nil && hex.EncodeToString(program) != m.GetStatus().GetAgent().GetProgram() {
			next = m
		}
	}
	if ps.upgrading = next != nil; ps.upgrading {
		p.add(Action{Op: UpgradeAgent, Pool: ps.name, Machine: next.GetMetadata().GetName()})
	}
}

// agentUpgradeReason returns why m's agent must be upgraded, or "". m may be nil.
func (ps *poolState) agentUpgradeReason(p *planner, m *provisionrv1.Machine) string {
	switch agent, phase := m.GetStatus().GetAgent(), m.GetStatus().GetPhase(); {
	case phase >= converging && phase <= degraded && ps.agentTooOld(p, m):
		return "it gets no changes, because it does not understand the pool's spec"
	case phase == ready && agent != nil && !agent.GetTakesTurns():
		return "it restarts services without waiting for a turn"
	case phase >= converging && phase <= degraded && agent != nil && p.Snapshot.LockPending(ps.pool) && !agentUpToDate(p.Snapshot, agent):
		return "it cannot resolve the packages of the pool's lock"
	case ps.stepAwaitsAgentUpgrade(p, m):
		return "it starts the services again that a run stops"
	}
	return ""
}

// agentTooOld reports whether the servers withhold a machine's target generation, because its agent would not understand it.
func (ps *poolState) agentTooOld(p *planner, m *provisionrv1.Machine) bool {
	agent, wanted := m.GetStatus().GetAgent(), state.Wanted(ps.pool, m)
	if agent == nil || agent.GetLevel() >= p.Snapshot.FeatureLevel() {
		return false
	}
	// The machine has disks to enlarge, which this agent cannot do.
	if agent.GetLevel() < state.LevelGrowth && len(p.replaceDecision(ps, m).Growths) > 0 {
		return true
	}
	if _, known := ps.agentLevels[wanted]; !known {
		ps.agentLevels[wanted] = feature.AgentLevel(ps.poolAt(p, wanted).GetSpec())
	}
	return agent.GetLevel() < ps.agentLevels[wanted]
}

// oldAgentFailure is the failure of a machine whose agent is too old.
func oldAgentFailure(pool *provisionrv1.Pool, m *provisionrv1.Machine) *provisionrv1.Failure {
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_BLOCKED, Subject: "agent",
		Cause:   fmt.Sprintf("the agent is too old for generation %d, so the machine keeps its last state", state.Wanted(pool, m)),
		Next:    "the servers upgrade such agents one at a time, and stop if that fails",
		Command: feature.UpgradeCommand(pool.GetMetadata().GetName()),
	}
}

// agentUpToDate reports whether an agent supports all features that are enabled in the cluster.
func agentUpToDate(s *state.Snapshot, agent *provisionrv1.AgentStatus) bool {
	return agent.GetTakesTurns() && (s.FeatureLevel() < state.LevelAgents || agent.GetLevel() >= s.FeatureLevel())
}
