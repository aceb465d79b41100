package firewall

import (
	"cmp"

	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// SSHPort returns the port that a pool wants sshd on.
func SSHPort(spec *provisionrv1.PoolSpec) uint16 {
	return cmp.Or(uint16(spec.GetSsh().GetPort()), port.SSH)
}

// SSHPortOf returns the port that a machine's sshd is on now, which during a rollout need not be its pool's. specAt returns the pool's
// spec at a generation.
func SSHPortOf(m *provisionrv1.Machine, specAt func(generation uint64) *provisionrv1.PoolSpec) uint16 {
	if own := m.GetStatus().GetFacts().GetSshPort(); own != 0 {
		return uint16(own)
	}
	agent := m.GetStatus().GetAgent()
	generation := agent.GetPoolGeneration()
	if stayed(agent) || specAt(generation).GetMode() == "audit" {
		generation = m.GetStatus().GetProvenGeneration()
	}
	if generation == 0 {
		return port.SSH
	}
	return SSHPort(specAt(generation))
}

// stayed reports whether an agent fails at a step before which sshd does not leave its port.
func stayed(agent *provisionrv1.AgentStatus) bool {
	switch agent.GetFailure().GetSubject() {
	case "firewall/ssh", "sshd/port", "sshd/config":
		return true
	}
	return false
}
