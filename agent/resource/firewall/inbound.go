package firewall

import (
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// InboundRules returns the pool's inbound rules as they apply to this machine, whose sshd may have ports of its own, and whose
// services may not have accepted the latest change.
func InboundRules(s *desired.State, h *host.Host) (rules []*agentv1.FirewallRule) {
	sshPorts := sshport.Extra(s, h)
	t, _ := firewallOf(s, h).transition() // The firewall's check reports the error.
	for _, r := range t.inbound(s.Pool.GetFirewall().GetRules()) {
		rules = append(rules, withSSHPorts(r, sshPorts))
	}
	return rules
}

// Outdated reports whether the kernel has our table with other rules or members than the desired ones.
func Outdated(s *desired.State, h *host.Host) bool {
	f := firewallOf(s, h)
	if now, err := f.kernel(); err != nil || now == nil || f.render() != nil {
		return false
	}
	c, err := f.checkKernel()
	return err == nil && c.diff != ""
}
