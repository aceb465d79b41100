package firewall

import (
	"strings"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Rules for whole protocols must not override the built-in rules. The expected order is: the SSH ports including sshd's extra one, the
// drop of port 7447 (which peers probe to verify the firewall), IPv6 neighbor discovery, the manifest's drop rule although it is listed
// last, and its allow rules. example[0] is the rule that allows SSH.
func TestRenderKeepsTheOrderOfProtocolsAndPorts(t *testing.T) {
	rules, err := render(state(nil, example[0],
		&agentv1.FirewallRule{Name: "vrrp", Protocol: "112", Pools: []string{"zk"}},
		&agentv1.FirewallRule{Name: "all", Protocol: "any", Cidrs: []string{"10.1.0.0/16"}},
		&agentv1.FirewallRule{Name: "no", Protocol: "any", Cidrs: []string{"10.1.2.0/24"}, Drop: true},
	), localInputs{sshPorts: []uint16{2222}})
	if err != nil {
		t.Fatal(err)
	}
	rest := rules.text(true)
	for _, want := range []string{
		"elements = { 22, 2222 }", "tcp dport 7447 drop", "nd-neighbor-solicit accept", `ip saddr 10.1.2.0/24 counter name "drop-no" drop`,
		"ip saddr @pool4_zk meta l4proto 112 counter", `ip saddr 10.1.0.0/16 counter name "in-all" accept`,
	} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order in\n%s", want, rules.text(true))
		}
	}
}
