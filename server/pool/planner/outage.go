package planner

import (
	"fmt"
	"time"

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
		for _, around := range failureDomainsOf(m) {
			c := all[around]
			if c == nil {
				c = &agentCount{}
				all[around] = c
			}
			c.agents++
			if stillUnreachable(m, seen) {
				c.silent++
			}
			c.returned = later(c.returned, seen.Returned)
		}
	}
	return all
}

// stillUnreachable reports whether a machine is unreachable and its agent has not reconnected.
func stillUnreachable(m *provisionrv1.Machine, seen Presence) bool {
	return m.GetStatus().GetPhase() == unreachable && !seen.Connected
}

// cutOff reports whether a machine's silence is probably a network outage: more than maxUnavailable machines of its pool are silent,
// or most of its provider or network.
func cutOff(s *state.Snapshot, all map[failureDomain]*agentCount, m *provisionrv1.Machine) bool {
	for _, around := range failureDomainsOf(m) {
		c := all[around]
		switch {
		case c == nil || around.name == "":
		case around.kind == "pool":
			if pool := s.Pool(around.name); pool != nil && c.silent > state.MaxUnavailable(pool) {
				return true
			}
		case c.silent > 1 && 2*c.silent > c.agents:
			return true
		}
	}
	return false
}

// trackOutage adds the time since the last observation to Presence.CutOff of an agent that was in an outage.
func (mem *Memory) trackOutage(s *state.Snapshot, m *provisionrv1.Machine, now time.Time) {
	id := m.GetMetadata().GetName()
	seen := mem.Presence[id]
	if !stillUnreachable(m, seen) {
		return
	}
	if seen.cutOff {
		seen.CutOff += now.Sub(later(mem.observed, seen.SilentSince))
	}
	seen.cutOff = cutOff(s, mem.agentsAround(s), m)
	mem.Presence[id] = seen
}

// agentsAround returns the counts of all failure domains.
func (mem *Memory) agentsAround(s *state.Snapshot) map[failureDomain]*agentCount {
	if mem.around == nil {
		mem.around = countAgents(s, mem.Presence)
	}
	return mem.around
}

// outageHold returns why a silent machine is not repaired yet, or "": an outage is in progress, or machines are returning from
// one. Each return restarts the grace period of the others, up to ten periods in total.
func (p *planner) outageHold(ps *poolState, m *provisionrv1.Machine) string {
	if cutOff(p.Snapshot, p.agentsAround(p.Snapshot), m) {
		return "many machines are silent at once, so an outage is likely; `provisionr delete machine NAME` replaces one that is lost"
	}
	seen, grace := p.Presence[m.GetMetadata().GetName()], max(returnGrace, ps.safety.silentAfter)
	if seen.CutOff == 0 {
		return ""
	}
	var returned time.Time
	for _, around := range failureDomainsOf(m) {
		if c := p.around[around]; c != nil { // A draining machine is not counted.
			returned = later(returned, c.returned)
		}
	}
	if last := seen.SilentSince.Add(seen.CutOff + hardSilence*grace); p.due(last) || p.due(returned.Add(grace)) {
		return ""
	}
	return fmt.Sprintf("machines are returning from an outage: those that stay silent are repaired once none has come back for %s, and after %s at the latest",
		grace, hardSilence*grace)
}
