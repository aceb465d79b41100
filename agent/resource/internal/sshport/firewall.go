package sshport

import (
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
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

// Extra returns the ports that the firewall's built-in SSH rule must open in addition to the manifest's SSH port, [Wanted], so that
// operators are not locked out. These are:
//
//   - the old port, while sshd moves to a new one;
//
//   - the ports in the machine's own sshd configuration, such as "Port 2222" in sshd_config;
//
//   - the ports that have left that configuration, for as long as sshd listens on them.
//
// Two ports of the last two kinds are omitted. Port 22 must close when the manifest sets another port. A port that has its own firewall
// rule stays limited to that rule's sources, and is not opened to the manifest's sshFrom.
func Extra(s *desired.State, h *host.Host) (ports []uint16) {
	if Moving(s, h) {
		ports = append(ports, Current(h))
	}
	own := Own(s, h)
	for _, number := range append(own, lingering(s, h, append(slices.Clone(own), ports...))...) {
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

// lingering returns the ports other than known ones that the firewall has opened for sshd, and on which sshd still listens.
func lingering(s *desired.State, h *host.Host, known []uint16) (ports []uint16) {
	former := slices.DeleteFunc(admitted(h), func(number uint16) bool { return number == Wanted(s) || slices.Contains(known, number) })
	if len(former) == 0 {
		return nil
	}
	all, err := sockets.Listening(h)
	if err != nil {
		return former
	}
	all = slices.DeleteFunc(all, func(s sockets.Socket) bool { return s.Protocol != "tcp" || !slices.Contains(former, s.Port()) })
	for socket, owner := range sockets.Owners(h, all) {
		// systemd listens for a socket-activated sshd.
		if owner.Program == "sshd" || owner.Program == "systemd" {
			ports = append(ports, socket.Port())
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// admitted returns the [Extra] ports of the loaded table.
func admitted(h *host.Host) []uint16 {
	var loaded Admitted
	_ = conffile.LoadJSON(h, FirewallRecordPath, maxRecord, &loaded) // A damaged record admits nothing.
	return loaded.SSHPorts
}

// Blocked reports whether the firewall blocks a port from the machine's own sshd configuration, either because the table was loaded
// before the port was configured, or because a rule drops all sources.
func Blocked(s *desired.State, h *host.Host, number uint16) bool {
	// The built-in rule covers the manifest's SSH port. Without a record, the agent has loaded no table.
	if number == Wanted(s) || !conffile.Exists(h, FirewallRecordPath) {
		return false
	}
	for _, r := range s.Pool.GetFirewall().GetRules() {
		if r.Drop && prove.Covers(r, uint32(number)) && slices.Contains(r.Cidrs, "0.0.0.0/0") {
			return true
		}
	}
	return slices.Contains(Extra(s, h), number) && !slices.Contains(admitted(h), number)
}
