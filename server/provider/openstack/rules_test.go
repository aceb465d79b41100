package openstack

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/rules"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

func allowFrom(protocol string, first, last uint16, prefix string) provider.FirewallRule {
	return provider.FirewallRule{Protocol: protocol, First: first, Last: last, From: netip.MustParsePrefix(prefix)}
}

func TestNeutronRules(t *testing.T) {
	ids := func(pool string) string { return "id-of-" + pool }
	for _, test := range []struct {
		name string
		rule provider.FirewallRule
		want []rule // direction, ether type, protocol, first port, last port, prefix, group
	}{
		{"any IPv4", allowFrom("tcp", 22, 22, "0.0.0.0/0"), []rule{{"ingress", "IPv4", "tcp", 22, 22, "", ""}}},
		{"host bits", allowFrom("udp", 1, 9, "10.1.2.3/8"), []rule{{"ingress", "IPv4", "udp", 1, 9, "10.0.0.0/8", ""}}},
		{"IPv6", allowFrom("tcp", 22, 22, "2001:db8::/32"), []rule{{"ingress", "IPv6", "tcp", 22, 22, "2001:db8::/32", ""}}},
		{"all", allowFrom("all", 0, 0, "10.0.0.0/8"), []rule{{"ingress", "IPv4", "", 0, 0, "10.0.0.0/8", ""}}},
		{"icmp", allowFrom("icmp", 0, 0, "10.0.0.0/8"), []rule{{"ingress", "IPv4", "icmp", 0, 0, "10.0.0.0/8", ""}}},
		{"icmp of the other family", allowFrom("icmp6", 0, 0, "10.0.0.0/8"), nil},
		{"icmp6", allowFrom("icmp6", 0, 0, "::/0"), []rule{{"ingress", "IPv6", "ipv6-icmp", 0, 0, "", ""}}},
		{"a pool, by both families", provider.FirewallRule{Protocol: "tcp", First: 1, Last: 2, Pool: "p"}, []rule{
			{"ingress", "IPv4", "tcp", 1, 2, "", "id-of-p"}, {"ingress", "IPv6", "tcp", 1, 2, "", "id-of-p"},
		}},
		{"icmp from a pool", provider.FirewallRule{Protocol: "icmp", Pool: "p"}, []rule{{"ingress", "IPv4", "icmp", 0, 0, "", "id-of-p"}}},
	} {
		t.Run(test.name, func(t *testing.T) {
			// The rule is given twice, to check that duplicates are dropped.
			got := neutronRules([]provider.FirewallRule{test.rule, test.rule}, ids)
			want := append(append([]rule(nil), defaultEgressRules...), test.want...)
			if diff := cmp.Diff(want, got, cmp.AllowUnexported(rule{})); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// Rules that Neutron only spells differently are equal to the wanted rules. Unwanted and duplicate rules are extra.
func TestDifference(t *testing.T) {
	existing := []rules.SecGroupRule{
		{ID: "out4", Direction: "egress", EtherType: "IPv4"},
		{ID: "out6", Direction: "egress", EtherType: "IPv6"},
		{ID: "ssh", Direction: "ingress", EtherType: "IPv4", Protocol: "tcp", PortRangeMin: 22, PortRangeMax: 22, RemoteIPPrefix: "0.0.0.0/0"},
		{ID: "ping6", Direction: "ingress", EtherType: "IPv6", Protocol: "icmpv6"},
		{ID: "old", Direction: "ingress", EtherType: "IPv4", Protocol: "tcp", PortRangeMin: 80, PortRangeMax: 80},
		{ID: "twice", Direction: "ingress", EtherType: "IPv4", Protocol: "6", PortRangeMin: 22, PortRangeMax: 22},
		{ID: "group", Direction: "ingress", EtherType: "IPv4", RemoteGroupID: "g2"},
	}
	want := neutronRules([]provider.FirewallRule{
		allowFrom("tcp", 22, 22, "0.0.0.0/0"), allowFrom("icmp6", 0, 0, "::/0"), allowFrom("udp", 53, 53, "10.0.0.0/8"),
	}, nil)
	var present []groupRule
	for _, r := range existing {
		present = append(present, groupRule{Rule: ruleOf(r), Handle: r.ID})
	}
	missing, extra := driver.Difference(present, driver.GroupRules(want, ""), func(r groupRule) rule { return r.Rule })
	dns := groupRule{Rule: rule{"ingress", "IPv4", "udp", 53, 53, "10.0.0.0/8", ""}}
	if diff := cmp.Diff([]groupRule{dns}, missing, cmp.AllowUnexported(rule{})); diff != "" {
		t.Error("missing:", diff)
	}
	var ids []string
	for _, r := range extra {
		ids = append(ids, r.Handle)
	}
	if diff := cmp.Diff([]string{"old", "twice", "group"}, ids); diff != "" {
		t.Error("extra:", diff)
	}
}

func TestRuleText(t *testing.T) {
	pools := map[string]string{"g": "web"}
	for want, r := range map[string]rule{
		"allow tcp 22 from 0.0.0.0/0":       {"ingress", "IPv4", "tcp", 22, 22, "", ""},
		"allow udp 1-9 from 10.0.0.0/8":     {"ingress", "IPv4", "udp", 1, 9, "10.0.0.0/8", ""},
		"allow all from pool web":           {"ingress", "IPv6", "", 0, 0, "", "g"},
		"allow icmp6 from ::/0":             {"ingress", "IPv6", "ipv6-icmp", 0, 0, "", ""},
		"allow outbound IPv4":               {"egress", "IPv4", "", 0, 0, "", ""},
		"allow outbound IPv4 tcp 1.0.0.0/8": {"egress", "IPv4", "tcp", 0, 0, "1.0.0.0/8", ""},
	} {
		if got := r.Text(pools); got != want {
			t.Errorf("%+v is %q, want %q", r, got, want)
		}
	}
}

// TestPackets checks that the rules sent to Neutron admit the same packets as the pool's firewall.
func TestPackets(t *testing.T) {
	same := func(pool string) string { return pool }
	providertest.Packets(t, "web", func(all []provider.FirewallRule) (rules []provider.FirewallRule) {
		for _, r := range neutronRules(all, same) {
			if r.direction == "ingress" {
				rules = append(rules, r.toFirewallRule(nil))
			}
		}
		return rules
	})
}
