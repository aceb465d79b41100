package planner

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// portProbeInterval is how often a silent machine's ports are probed, and maxProbedPorts limits the number of ports.
	portProbeInterval = 10 * time.Second
	maxProbedPorts    = 16
)

// PortProbe is the result of probing the TCP ports of a silent machine, one whose agent is disconnected. It shows whether the machine's
// services have outlived the agent.
type PortProbe struct {
	// Open ports took a connection. On Refused ones, the machine answered that nothing listens.
	Open, Refused []uint32
	// ByPeer is set if a machine of the same network tried them too. Servers need not be able to reach machines.
	ByPeer bool
}

// unanswered reports whether the machine answered neither the leader nor its peers. k may be nil.
func (k *PortProbe) unanswered() bool { return k != nil && k.ByPeer && len(k.Open)+len(k.Refused) == 0 }

// planPortProbe plans to try the ports of a silent machine.
func (p *planner) planPortProbe(ps *poolState, m *provisionrv1.Machine) {
	id := m.GetMetadata().GetName()
	if p.shouldProbePorts(ps, m) && p.due(p.memoryOf(id).ProbedAt.Add(portProbeInterval)) {
		p.add(Action{Op: ProbePorts, Machine: id, Ports: PortsOf(p.Snapshot, m)})
	}
}

// shouldProbePorts reports whether a silent machine's ports should be probed. They are probed even if the provider does not list the
// machine as running, because the machine may have been moved to a host that the provider does not list.
func (p *planner) shouldProbePorts(ps *poolState, m *provisionrv1.Machine) bool {
	ended := p.stopped(m) && (p.endedAsPlanned(ps, m) || p.endedWithProvider(m))
	return p.CanProbePorts && p.mayHaveData(m) && !ended
}

// probedSinceStop reports whether a machine's ports have been tried since its provider last listed it as running, even without a result.
func (p *planner) probedSinceStop(m *provisionrv1.Machine) bool {
	known := p.memoryOf(m.GetMetadata().GetName())
	return known.ProbedAt.After(known.DownSince)
}

// probeSinceStop returns what a machine's ports have answered since its provider last listed it as running, or nil.
func (p *planner) probeSinceStop(m *provisionrv1.Machine) *PortProbe {
	if p.probedSinceStop(m) {
		return p.memoryOf(m.GetMetadata().GetName()).PortProbe
	}
	return nil
}

// awaitsPortProbe reports whether the ports of a stopped or unlisted machine have yet to be tried.
func (p *planner) awaitsPortProbe(ps *poolState, m *provisionrv1.Machine) bool {
	return p.shouldProbePorts(ps, m) && p.probeSinceStop(m) == nil
}

// portsAnswer reports whether a stopped or unlisted machine still takes or refuses connections.
func (p *planner) portsAnswer(ps *poolState, m *provisionrv1.Machine) bool {
	k := p.probeSinceStop(m)
	return p.shouldProbePorts(ps, m) && k != nil && len(k.Open)+len(k.Refused) > 0
}

// takesConnections reports whether a stopped machine has an open port. Unlike portsAnswer, it ignores refusals, which may come from a
// firewall on the path.
func (p *planner) takesConnections(m *provisionrv1.Machine) bool {
	k := p.probeSinceStop(m)
	return k != nil && len(k.Open) > 0
}

// hasOpenPort reports whether a port of a silent machine took a connection when it was last tried, by this leader or an earlier one. It is
// false while no repair record is stored, because the approval to go on depends on that record.
func (p *planner) hasOpenPort(m *provisionrv1.Machine) bool {
	record := m.GetStatus().GetRepair()
	if k := p.memoryOf(m.GetMetadata().GetName()).PortProbe; k != nil && record != nil {
		return len(k.Open) > 0
	}
	return record.GetAnswers()
}

// PortsOf returns the TCP ports on which a machine may answer.
func PortsOf(s *state.Snapshot, m *provisionrv1.Machine) []uint32 {
	ports := append([]uint32{port.Greeting, uint32(s.SSHPort(m))}, portsOf(s.PoolOf(m).GetSpec()).all()...)
	return ports[:min(len(ports), maxProbedPorts)]
}

// servicePorts are the TCP ports of a pool's machines.
type servicePorts struct {
	// endpoints are the ports published to clients.
	endpoints []uint32
	// checked are the ports of TCP checks, which may listen on loopback only.
	checked []uint32
	// opened are the ports that the firewall allows, on which nothing has to listen.
	opened []uint32
}

func (s servicePorts) all() []uint32 { return slices.Concat(s.endpoints, s.checked, s.opened) }

func portsOf(spec *provisionrv1.PoolSpec) (s servicePorts) {
	for _, e := range spec.GetEndpoints() {
		if e.GetProtocol() != "udp" {
			s.endpoints = append(s.endpoints, e.GetPort())
		}
	}
	for _, c := range spec.GetChecks() {
		// A check with "any" or "one" need not pass on this particular machine, and one that only gates says nothing about its clients.
		if c.GetTcp() != 0 && c.GetOn() != "any" && c.GetOn() != "one" && !c.GetGateOnly() {
			s.checked = append(s.checked, c.GetTcp())
		}
	}
	for _, r := range spec.GetFirewall().GetRules() {
		if protocol, _ := firewall.ParseProtocol(r.GetProtocol()); r.GetDrop() || protocol != firewall.TCP {
			continue
		}
		for _, text := range r.GetPorts() {
			// A range says too little about what listens.
			if n, err := strconv.ParseUint(text, 10, 16); err == nil && n != uint64(firewall.SSHPort(spec)) {
				s.opened = append(s.opened, uint32(n))
			}
		}
	}
	return s
}

// verdict reports whether a machine seems to serve, and why. A port that gives no answer at all may be behind the firewall.
func (k *PortProbe) verdict(ports servicePorts) (s serviceState, why string) {
	first := func(among, answered []uint32) uint32 {
		for _, n := range among {
			if slices.Contains(answered, n) {
				return n
			}
		}
		return 0
	}
	const refuses = "nothing listens on port %d"
	all := ports.all()
	switch {
	case first(ports.endpoints, k.Refused) != 0:
		return serviceDown, fmt.Sprintf(refuses, first(ports.endpoints, k.Refused))
	case first(ports.checked, k.Refused) != 0:
		return serviceDoubtful, fmt.Sprintf(refuses, first(ports.checked, k.Refused))
	case first(all, k.Open) != 0:
		return serviceUp, fmt.Sprintf("port %d takes connections", first(all, k.Open))
	case first(all, k.Refused) != 0:
		return serviceDoubtful, fmt.Sprintf(refuses, first(all, k.Refused))
	// Only the SSH port or the agent's port has responded.
	case len(k.Open)+len(k.Refused) > 0:
		return serviceUp, "the machine answers, and has no service port that could be tried"
	case k.unanswered():
		return serviceDoubtful, "the machine does not answer its peers either"
	}
	return serviceUp, "the servers cannot reach the machine, and no peer could be asked"
}
