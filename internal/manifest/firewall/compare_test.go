package firewall_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/e2e/support/firewalltest"
	"github.com/provisionr/provisionr/internal/manifest/firewall"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// sideOf parses rules such as "80 any" and "drop 80-90 pool:near 10.0.0.0/8".
func sideOf(t rapid.TB, rules ...string) firewall.Side {
	spec := &provisionrv1.Firewall{}
	for i, text := range rules {
		text, drop := strings.CutPrefix(text, "drop ")
		words := strings.Fields(text)
		spec.Rules = append(spec.Rules, &provisionrv1.FirewallRule{Name: fmt.Sprint("r", i), Ports: words[:1], From: words[1:], Drop: drop})
	}
	f, err := firewall.Parse(spec)
	if err != nil {
		t.Fatal(err)
	}
	return firewall.Side{Policy: f.Policy(firewalltest.Own), World: firewalltest.World("web"), VPN: netip.MustParsePrefix(firewalltest.VPN)}
}

func gained(t rapid.TB, from, to firewall.Side) []firewall.Traffic {
	all, ok := firewall.Gained(from, to)
	if !ok {
		t.Fatal("the policies were not compared")
	}
	return all
}

func TestGainedGivesUpOnTheLargestPolicies(t *testing.T) {
	var rules []string
	for i := range 2000 {
		rules = append(rules, fmt.Sprintf("%d 10.1.%d.%d machine:near-%d", 2*i+1, i/250, i%250, i+1))
	}
	if _, ok := firewall.Gained(sideOf(t), sideOf(t, rules...)); ok {
		t.Error("2,000 ports, addresses and machines were compared, want Gained to give up")
	}
	if got := len(gained(t, sideOf(t), sideOf(t, rules[:200]...))); got != 400 {
		t.Errorf("200 rules with two sources each gain %d entries, want 400", got)
	}
}

// Each case changes the rules from one set to another, and lists the newly admitted traffic as "[ports] source". The rules belong to
// the pool web in the network 10.88.0.0/24. The pool near is in that network too, and the pool far is outside it.
func TestGained(t *testing.T) {
	for _, c := range []struct{ name, from, to, want string }{
		{"a wider source", "80 10.0.0.0/8", "80 any", "[80] any"},
		{"a narrower source", "80 any", "80 10.0.0.0/8", ""},
		{"more ports", "80 self", "79-81 self", "[79 81] pool:web"},
		{"another spelling", "80-81 network", "81 10.88.0.0/25 10.88.0.128/25; 80 10.88.0.0/24", ""},
		{"a pool within the network", "80 network", "80 pool:near", ""},
		{"a pool outside it", "80 network", "80 pool:far", "[80] pool:far"},
		{"a machine of an admitted pool", "80 pool:near", "80 machine:near-1", ""},
		{"a drop rule goes", "80 any; drop 80 pool:far", "80 any", "[80] pool:far"},
		{"a rule that is dropped anyway", "drop 80 any", "drop 80 any; 80 vpn", ""},
		{"one address family", "80 0.0.0.0/0", "80 any", "[80] ::/0"},
	} {
		var got []string
		for _, g := range gained(t, sideOf(t, strings.Split(c.from, "; ")...), sideOf(t, strings.Split(c.to, "; ")...)) {
			got = append(got, fmt.Sprint(g.Ports, " ", g.Source))
		}
		if diff := cmp.Diff(c.want, strings.Join(got, "; ")); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

// For random policies, the result of Gained must include every packet that Policy.Decide newly admits.
func TestGainedMissesNoPacket(t *testing.T) {
	sources := []string{"any", "network", "self", "vpn", "pool:near", "pool:far", "machine:near-1", "10.0.0.0/8", "10.88.0.16/28", "10.88.0.20", "2001:db8:2::/48"}
	rule := rapid.Custom(func(t *rapid.T) string {
		first := rapid.IntRange(80, 83).Draw(t, "first")
		return fmt.Sprintf("%s%d-%d %s", rapid.SampledFrom([]string{"", "", "drop "}).Draw(t, "drop"), first, rapid.IntRange(first, 83).Draw(t, "last"),
			strings.Join(rapid.SliceOfN(rapid.SampledFrom(sources), 1, 2).Draw(t, "from"), " "))
	})
	packets := []firewall.Packet{{From: netip.MustParseAddr("10.90.0.9"), VPN: true}}
	for _, a := range []string{"10.88.0.1", "10.88.0.11", "10.88.0.17", "10.88.0.20", "10.99.0.5", "10.1.1.1", "203.0.113.1", "2001:db8:2::1", "2001:db8:3::1"} {
		packets = append(packets, firewall.Packet{From: netip.MustParseAddr(a)})
	}
	rapid.Check(t, func(t *rapid.T) {
		from, to := sideOf(t, rapid.SliceOfN(rule, 0, 4).Draw(t, "before")...), sideOf(t, rapid.SliceOfN(rule, 0, 4).Draw(t, "after")...)
		admits := func(p firewall.Policy, packet firewall.Packet) bool {
			r, ok := p.Decide(to.World, packet)
			return ok && !r.Drop
		}
		var listed firewall.Policy
		for _, g := range gained(t, from, to) {
			listed = append(listed, firewall.Rule{Protocol: g.Protocol, Ports: g.Ports, From: []firewall.Source{g.Source}})
		}
		for _, p := range packets {
			for p.Protocol, p.Port = firewall.TCP, 79; p.Port <= 84; p.Port++ {
				if admits(to.Policy, p) && !admits(from.Policy, p) && !admits(listed, p) {
					t.Fatalf("%+v is admitted anew, but the result is %v", p, listed)
				}
			}
		}
		shuffled := to
		shuffled.Policy = slices.Clone(to.Policy)
		slices.Reverse(shuffled.Policy)
		if same := gained(t, to, shuffled); same != nil {
			t.Fatalf("the same rules gain %v, want nothing", same)
		}
	})
}
