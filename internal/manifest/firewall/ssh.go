package firewall

import (
	"cmp"

	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// SSHPort returns the port that a pool's spec configures for sshd.
func SSHPort(spec *provisionrv1.PoolSpec) uint16 {
	return cmp.Or(uint16(spec.GetSsh().GetPort()), port.SSH)
}

// SSHPortOf returns the port that a machine's sshd currently listens on. During a rollout, it may differ from the port in the pool's
// newest spec. specAt returns the pool's spec at a generation.
func SSHPortOf(m *provisionrv1.Machine, specAt func(generation uint64) *provisionrv1.PoolSpec) uint16 {
	if reported := m.GetStatus().GetFacts().GetSshPort(); reported != 0 {
		return uint16(reported)
	}
	agent := m.GetStatus().GetAgent()
	generation := agent.GetPoolGeneration()
	if portChangeFailed(agent) || specAt(generation).GetMode() == "audit" {
		generation = m.GetStatus().GetProvenGeneration()
	}
	if generation == 0 {
		return port.SSH
	}
	return SSHPort(specAt(generation))
}

// portChangeFailed reports whether the agent failed at a step that is needed to change sshd's port, so that sshd is still on its old port.
func portChangeFailed(agent *provisionrv1.AgentStatus) bool {
	switch agent.GetFailure().GetSubject() {
	case "firewall/ssh", "sshd/port", "sshd/config":
		return true
	}
	return false
}
