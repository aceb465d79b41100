package providertest

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/firewalltest"
	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/server/provider"
)

// firewallPackets runs Packets against the provider's groups.
func (r *run) firewallPackets(t *testing.T, p provider.Provider, groups provider.FirewallGroups) {
	Packets(t, pool, func(wanted []provider.FirewallRule) (rules []provider.FirewallRule) {
		r.ensureFirewall(t, groups, r.firewall(t, p, pool, wanted...))
		r.eventually(t, "the group has all rules", func() (bool, any) {
			rules, _ = r.Cloud.Rules(t, r.cluster, pool)
			return len(rules) == len(wanted), sortedRuleTexts(rules)
		})
		return rules
	})
	for _, name := range []string{pool, "near", "none"} {
		r.deleteGroup(t, groups, name)
	}
}

// Packets checks that a cloud's firewall agrees with the machines' own firewall, by evaluating sample packets against both for each
// form of rule. ensure installs rules in the cloud, and returns the rules that the cloud then has.
//
// The cloud may admit more than the machine only on port.Canary. Peers connect to that port to prove that the machine's own firewall
// blocks it, so their packets must get past the cloud.
func Packets(t *testing.T, pool string, ensure func([]provider.FirewallRule) []provider.FirewallRule) {
	world := firewalltest.World(pool)
	for _, c := range firewalltest.Cases(pool) {
		parsed, err := firewall.Parse(c.Firewall)
		if err != nil {
			t.Fatal(err)
		}
		allowed, _ := parsed.Cloud(firewalltest.Own, world)
		var wanted []provider.FirewallRule
		for _, a := range allowed {
			wanted = append(wanted, provider.FirewallRule{
				Protocol: string(a.Protocol), First: a.Ports.First, Last: a.Ports.Last, From: a.From, Pool: a.Pool,
			})
		}
		rules := ensure(wanted)
		check := func(protocol firewall.Protocol, number uint16, want []string) {
			for name, from := range firewalltest.From {
				packet := firewall.Packet{Protocol: protocol, Port: number, From: from}
				rule, ok := parsed.Policy(firewalltest.Own).Decide(world, packet)
				host, cloud := ok && !rule.Drop, cloudAdmits(world, rules, packet)
				if got := host && cloud; got != slices.Contains(want, name) {
					t.Errorf("%s: %s %d from %s gets in: %v, want %v (machine %v, cloud %v)", c.Name, protocol, number, name, got, !got, host, cloud)
				}
				if cloud && !host && number != port.Canary {
					t.Errorf("%s: the cloud lets in %s %d from %s, and the machine does not", c.Name, protocol, number, name)
				}
			}
		}
		check(firewall.TCP, 80, c.In)
		if !parsed.Disabled {
			for _, n := range firewalltest.Needed {
				check(n.Protocol, n.Port, n.In)
			}
			if !cloudAdmits(world, rules, firewall.Packet{Protocol: firewall.TCP, Port: port.Canary, From: firewalltest.From["self"]}) {
				t.Errorf("%s: the cloud blocks the canary port, so peers cannot test the machine's own firewall", c.Name)
			}
		}
	}
}

// cloudAdmits reports whether any of a cloud's rules admits a packet.
func cloudAdmits(world firewall.Topology, rules []provider.FirewallRule, p firewall.Packet) bool {
	protocols := []string{"all", string(p.Protocol)}
	if p.Protocol == firewall.ICMP && p.From.Is6() {
		protocols = []string{"all", "icmp6", "ipv6-icmp", "58"}
	}
	return slices.ContainsFunc(rules, func(r provider.FirewallRule) bool {
		from := r.Pool == "" && r.From.Contains(p.From)
		if r.Pool != "" {
			from = slices.ContainsFunc(world.Machines(r.Pool), func(h firewall.Host) bool {
				return slices.ContainsFunc(h.Addresses, func(a netip.Addr) bool { return a == p.From })
			})
		}
		inRange := r.First <= p.Port && p.Port <= r.Last
		portMatches := r.Last == 0 || inRange
		return from && portMatches && slices.Contains(protocols, r.Protocol)
	})
}
