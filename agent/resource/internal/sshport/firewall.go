package sshport

import (
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/port"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// FirewallRecordPath holds the firewall's record of the table that it has loaded, which includes [Admitted].
	FirewallRecordPath = conffile.StateDir + "/firewall.json"
	maxRecord          = 4 << 10
)

// Admitted lists the [Extra] ports that the loaded nftables table allows.
type Admitted struct {
	SSHPorts []uint16 `json:"sshPorts,omitempty"`
}

// Extra returns the SSH ports, besides [Wanted], that the firewall opens to the sources in sshFrom: the old port while sshd moves to a
// new one, and the ports in the machine's own sshd configuration. Of the latter it omits port 22, which closes when the pool sets
// another port, and any port with a dedicated firewall rule, which keeps that rule's sources.
func Extra(s *desired.State, h *host.Host) (ports []uint16) {
	if Moving(s, h) {
		ports = append(ports, Current(h))
	}
	for _, number := range Own(s, h) {
		hasRule := slices.ContainsFunc(s.Pool.GetFirewall().GetRules(), func(r *agentv1.FirewallRule) bool {
			isExactPort := func(p *agentv1.PortRange) bool { return p.First == uint32(number) && p.Last == p.First }
			return !r.Drop && r.Protocol == "tcp" && slices.ContainsFunc(r.Ports, isExactPort)
		})
		if number != port.SSH && !hasRule {
			ports = append(ports, number)
		}
	}
	return ports
}

// Blocked reports whether the firewall blocks a port from the machine's own sshd configuration, either because the table was loaded
// before the port was configured, or because a rule drops all sources.
func Blocked(s *desired.State, h *host.Host, number uint16) bool {
	if number == Wanted(s) || !conffile.Exists(h, FirewallRecordPath) {
		return false
	}
	for _, r := range s.Pool.GetFirewall().GetRules() {
		if r.Drop && prove.Covers(r, uint32(number)) && slices.Contains(r.Cidrs, "0.0.0.0/0") {
			return true
		}
	}
	var loaded Admitted
	_ = conffile.LoadJSON(h, FirewallRecordPath, maxRecord, &loaded) // A damaged record admits nothing.
	return slices.Contains(Extra(s, h), number) && !slices.Contains(loaded.SSHPorts, number)
}
