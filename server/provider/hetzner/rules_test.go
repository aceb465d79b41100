package hetzner

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/server/provider"
)

// TestPackets checks that the rules stored at Hetzner admit the packets that the wanted rules do.
func TestPackets(t *testing.T) {
	inCloud(t, func(t *testing.T, c *fakeCloud, p *Provider) {
		providertest.Packets(t, "web", func(wanted []provider.FirewallRule) []provider.FirewallRule {
			f := provider.Firewall{Pool: "web", Rules: wanted}
			must(0, p.EnsureFirewall(t.Context(), f))(t)
			if plan := must(p.PlanFirewall(t.Context(), f))(t); plan.Differs() {
				t.Errorf("plan after EnsureFirewall = %q, want no changes", plan.Lines())
			}
			rules, _ := c.rules(t, cluster, "web")
			for i, r := range rules {
				if r.Protocol == "icmp" && r.From.Addr().Is6() {
					rules[i].Protocol = "icmp6"
				}
			}
			// Other machines connect through the private interface, which Hetzner does not filter, so their rules are in effect without
			// being stored.
			return append(rules, slices.DeleteFunc(wanted, func(r provider.FirewallRule) bool {
				return r.Pool == "" && !(r.From.IsSingleIP() && r.From.Addr().IsPrivate())
			})...)
		})
	})
}

// Hetzner stores "allow all" as five rules, which a plan must show as one. The unsupported protocol 112 yields a note.
func TestPlanFormatsRulesAsInTheManifest(t *testing.T) {
	inCloud(t, func(t *testing.T, c *fakeCloud, p *Provider) {
		allow := func(protocol string) provider.Firewall {
			office := provider.FirewallRule{Protocol: protocol, From: netip.MustParsePrefix("192.0.2.0/24")}
			return provider.Firewall{Pool: "web", Rules: []provider.FirewallRule{office}}
		}
		must(0, p.EnsureFirewall(t.Context(), allow("all")))(t)
		c.withFirewall(cluster, "web", func(f *schema.Firewall) {
			f.Rules = append(f.Rules, schema.FirewallRule{Direction: "out", Protocol: "icmp", DestinationIPs: []string{"0.0.0.0/0"}})
		})
		plan := must(p.PlanFirewall(t.Context(), allow("112")))(t)
		want := []string{"allow all from 192.0.2.0/24", "allow out icmp 0.0.0.0/0"}
		if !slices.Equal(plan.Remove, want) || len(plan.Notes) != 1 {
			t.Errorf("got %q, want a note and the removal of %q", plan.Lines(), want)
		}
	})
}

func TestLimitsOfAFirewall(t *testing.T) {
	for _, c := range []struct {
		ports, sources int
		want           provider.ErrorKind
	}{
		{ports: 50, sources: 10},                         // exactly 50 rules and 500 sources
		{ports: 2, sources: 250},                         // must be split into rules of at most 100 sources
		{ports: 51, sources: 1, want: provider.Invalid},  // 51 rules
		{ports: 3, sources: 167, want: provider.Invalid}, // 501 sources
	} {
		inCloud(t, func(t *testing.T, _ *fakeCloud, p *Provider) {
			f := provider.Firewall{Pool: "web"}
			for i := range c.ports * c.sources {
				port, from := uint16(1+i/c.sources), netip.AddrFrom4([4]byte{192, 0, 2, byte(i % c.sources)})
				f.Rules = append(f.Rules, provider.FirewallRule{Protocol: "tcp", First: port, Last: port, From: netip.PrefixFrom(from, 32)})
			}
			if err := p.EnsureFirewall(t.Context(), f); provider.KindOf(err) != c.want {
				t.Errorf("%d ports from %d sources: got %v, want %q", c.ports, c.sources, err, c.want)
			}
		})
	}
}

// FuzzDescribe checks that formatAPIRules never drops a rule, so that any manually added rule is noticed and removed.
func FuzzDescribe(f *testing.F) {
	f.Add("in", "tcp", "80-90", "0.0.0.0/0")
	f.Add("in", "udp", "x", "::/0")
	f.Fuzz(func(t *testing.T, direction, protocol, ports, source string) {
		got := formatAPIRules([]schema.FirewallRule{{Direction: direction, Protocol: protocol, Port: &ports, SourceIPs: []string{source}}})
		if len(got) != 1 {
			t.Errorf("got %q, want one rule", got)
		}
	})
}
