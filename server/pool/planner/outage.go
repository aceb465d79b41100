package planner

import (
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// returnGrace is the minimum time that silent machines get after the last return from an outage. An agent waits up to a minute
// between connection attempts.
const returnGrace = 2 * time.Minute

// failureDomain is a pool, provider or network: a group of machines that can lose contact together.
type failureDomain struct{ kind, name string }

// agentCount counts the agents in one failure domain.
type agentCount struct {
	// agents counts the machines that should be connected, and silent those of them that are unreachable.
	agents, silent int
	// returned is when one of them last came back.
	returned time.Time
}

func failureDomainsOf(m *provisionrv1.Machine) [3]failureDomain {
	s := m.GetSpec()
	return [3]failureDomain{{"pool", s.GetPool()}, {"provider", s.GetProvider()}, {"network", s.GetNetwork()}}
}

// countAgents counts the agents in every failure domain.
func countAgents(s *state.Snapshot, presence map[string]Presence) map[failureDomain]*agentCount {
	all := map[failureDomain]*agentCount{}
	for m := range s.Machines() {
		switch m.GetStatus().GetPhase() {
		case converging, ready, degraded, unreachable:
		default:
			continue
		}
		seen, known := presence[m.GetMetadata().GetName()]
		if !known {
			continue
		}
		for _, domain := range failureDomainsOf(m) {
			c := all[domain]
			if c == nil {
				c = &agentCount{}
				all[domain] = c
			}
			c.agents++
			if stillUnreachable(m, seen) {
				c.silent++
			}
			c.returned = later(c.returned, seen.ReachableAgainAt)
		}
	}
	return all
}

// stillUnreachable reports whether a machine is unreachable and its agent has not reconnected.
func stillUnreachable(m *provisionrv1.Machine, seen Presence) bool {
	return m.GetStatus().GetPhase() == unreachable && !seen.Connected
}

// inOutage reports whether m is probably unreachable because of a network outage: more than maxUnavailable machines of its pool are
// unreachable, or at least two and more than half of the machines of its provider or network.
//
// For example, with maxUnavailable 1, one unreachable machine in a pool of five is repaired, but two are treated as an outage.
func inOutage(s *state.Snapshot, all map[failureDomain]*agentCount, m *provisionrv1.Machine) bool {
	for _, domain := range failureDomainsOf(m) {
		c := all[domain]
		switch {
		// No agent is counted in this domain, or the machine has no domain of this kind.
		case c == nil || domain.name == "":
		case domain.kind == "pool":
			if pool := s.Pool(domain.name); pool != nil && c.silent > state.MaxUnavailable(pool) {
				return true
			}
		// The domain is a provider or a network.
		case c.silent > 1 && 2*c.silent > c.agents:
			return true
		}
	}
	return false
}

// trackOutage adds the time since the last observation to Presence.SilenceInOutages of an agent that was in an outage.
func (mem *Memory) trackOutage(s *state.Snapshot, m *provisionrv1.Machine, now time.Time) {
	id := m.GetMetadata().GetName()
	seen := mem.Presence[id]
	if !stillUnreachable(m, seen) {
		return
	}
	if seen.inOutage {
		seen.SilenceInOutages += now.Sub(later(mem.observed, seen.SilentSince))
	}
	seen.inOutage = inOutage(s, mem.agentCountsByDomain(s), m)
	mem.Presence[id] = seen
}

// agentCountsByDomain returns the counts of all failure domains.
func (mem *Memory) agentCountsByDomain(s *state.Snapshot) map[failureDomain]*agentCount {
	if mem.agentCounts == nil {
		mem.agentCounts = countAgents(s, mem.Presence)
	}
	return mem.agentCounts
}

// outageWaitReason returns why an outage postpones the repair of an unreachable machine, or "". Either the outage is in progress, or machines
// are still reconnecting after it. Each reconnection restarts the grace period of the others, up to ten periods in total.
//
// For example, with a grace period of 2 minutes, if web-1 reconnects at 12:00 and web-2 at 12:01, web-3 is not repaired before 12:03.
func (p *planner) outageWaitReason(ps *poolState, m *provisionrv1.Machine) string {
	// A stopped machine that has never been ready is not started, so it would not return when the outage ends. If it waited, a few such
	// machines would count as an outage for ever.
	if !p.mayHaveData(m) && p.instanceState(m) == findings.InstanceStopped {
		return ""
	}
	if inOutage(p.Snapshot, p.agentCountsByDomain(p.Snapshot), m) {
		return "many machines are silent at once, so an outage is likely; `provisionr delete machine NAME` replaces one that is lost"
	}
	seen, grace := p.Presence[m.GetMetadata().GetName()], max(returnGrace, ps.safety.silentAfter)
	// None of this machine's silence fell into an outage, so it gets no grace period. What an earlier leader saw is unknown.
	if seen.SilenceInOutages == 0 && !p.inheritedSilence(m) {
		return ""
	}
	var returned time.Time
	for _, domain := range failureDomainsOf(m) {
		if c := p.agentCounts[domain]; c != nil { // A draining machine is not counted.
			returned = later(returned, c.returned)
		}
	}
	if last := seen.SilentSince.Add(seen.SilenceInOutages + runningSilenceFactor*grace); p.due(last) || p.due(returned.Add(grace)) {
		return ""
	}
	return fmt.Sprintf("machines are returning from an outage: those that stay silent are repaired once none has come back for %s, and after %s at the latest",
		grace, runningSilenceFactor*grace)
}
