package firewall

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// socketLine returns a line of /proc/net/tcp or udp. All values are hexadecimal: port 0050 is 80, and the state is 0A for listening, 01
// for established and 07 for unconnected UDP.
func socketLine(local, state string) string {
	return "0: " + local + " 00000000:0000 " + state + " 00000000:00000000 00:00000000 00000000 0 0 4711 1\n"
}

// Safeguard: Ending audit mode names the ports that will be closed.
func TestLossesNameClosedPorts(t *testing.T) {
	h, _, _ := hosttest.New(t)
	// Ports 80 to 82 are exposed. The other sockets must be ignored: they are on loopback, established, or on the agent's or DHCP's
	// port.
	hosttest.Write(t, h, "/proc/net/tcp", socketLine("00000000:0050", "0A")+socketLine("00000000:0051", "0A")+socketLine("0700000A:0052", "0A")+
		socketLine("0100007F:0053", "0A")+socketLine("0700000A:0054", "01")+socketLine("0700000A:1D17", "0A"))
	hosttest.Write(t, h, "/proc/net/tcp6", socketLine("00000000000000000000000000000000:0052", "0A")+
		socketLine("00000000000000000000000001000000:0055", "0A")+socketLine("0000000000000000FFFF00000100007F:0056", "0A"))
	hosttest.Write(t, h, "/proc/net/udp", socketLine("00000000:0044", "07")+socketLine("00000000:0050", "07"))
	rule := func(first, last uint32, drop bool, from ...string) *agentv1.FirewallRule {
		return &agentv1.FirewallRule{Name: "r", Protocol: "tcp", Ports: []*agentv1.PortRange{{First: first, Last: last}}, Cidrs: from, Drop: drop}
	}
	rules := []*agentv1.FirewallRule{rule(80, 81, false, "0.0.0.0/0", "::/0"), rule(81, 81, true, "10.1.0.0/16"), rule(82, 82, false, "10.0.0.0/8")}
	s := &desired.State{Pool: &agentv1.PoolComponent{Firewall: &agentv1.Firewall{Enabled: true, Rules: rules}}}
	// No process owns the fake sockets, so they are attributed to the kernel. Port 80/tcp stays open to everyone and is not listed.
	want := []string{
		"port 80/udp (kernel) is closed", "port 81/tcp (kernel) is closed to 10.1.0.0/16", "port 82/tcp (kernel) is closed to all but 10.0.0.0/8",
	}
	if got, err := losses(t.Context(), s, &h); err != nil || !slices.Equal(got, want) {
		t.Errorf("losses = %q, %v; want %q", got, err, want)
	}
}
