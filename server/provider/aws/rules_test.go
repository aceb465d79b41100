package aws

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestRuleOf(t *testing.T) {
	groups := map[string]string{"zk": "sg-1"}
	for _, test := range []struct {
		in   provider.FirewallRule
		want rule
	}{
		{
			provider.FirewallRule{Protocol: "tcp", First: 22, Last: 22, From: netip.MustParsePrefix("0.0.0.0/0")},
			rule{protocol: "tcp", from: 22, to: 22, cidr: "0.0.0.0/0"},
		},
		{
			provider.FirewallRule{Protocol: "tcp", From: netip.MustParsePrefix("10.1.2.3/8")},
			rule{protocol: "tcp", from: 0, to: 65535, cidr: "10.0.0.0/8"},
		},
		{provider.FirewallRule{Protocol: "udp", First: 1, Last: 9, Pool: "zk"}, rule{protocol: "udp", from: 1, to: 9, group: "sg-1"}},
		{provider.FirewallRule{Protocol: "icmp", Pool: "zk"}, rule{protocol: "icmp", from: -1, to: -1, group: "sg-1"}},
		{
			provider.FirewallRule{Protocol: "icmp6", From: netip.MustParsePrefix("2001:db8::/32")},
			rule{protocol: "icmpv6", from: -1, to: -1, cidr: "2001:db8::/32"},
		},
		{provider.FirewallRule{Protocol: "all", Pool: "zk"}, rule{protocol: "-1", from: -1, to: -1, group: "sg-1"}},
	} {
		got, err := ruleOf(test.in, groups)
		if err != nil || got != test.want {
			t.Errorf("%s became %+v, %v, want %+v", test.in, got, err, test.want)
		}
		if back := rulesOf([]types.IpPermission{got.permission()}, "1"); len(back) != 1 || back[0] != got {
			t.Errorf("%+v came back as %+v, want it unchanged", got, back)
		}
	}
	for _, bad := range []provider.FirewallRule{{Protocol: "gre", Pool: "zk"}, {Protocol: "tcp", First: 1, Last: 1}} {
		if _, err := ruleOf(bad, groups); provider.KindOf(err) != provider.Invalid {
			t.Errorf("%+v: got %v, want Invalid", bad, err)
		}
	}
}

// TestRulesOf checks that EC2's permissions are split into one normalized rule for each source, including sources that only manually
// added rules have: prefix lists and other accounts' groups.
func TestRulesOf(t *testing.T) {
	got := rulesOf([]types.IpPermission{
		{IpProtocol: awssdk.String("tcp"), FromPort: awssdk.Int32(80), ToPort: awssdk.Int32(81),
			IpRanges:      []types.IpRange{{CidrIp: awssdk.String("10.0.0.0/8")}, {CidrIp: awssdk.String("192.0.2.1/32")}},
			Ipv6Ranges:    []types.Ipv6Range{{CidrIpv6: awssdk.String("2001:DB8:0::/32")}},
			PrefixListIds: []types.PrefixListId{{PrefixListId: awssdk.String("pl-1")}},
			UserIdGroupPairs: []types.UserIdGroupPair{
				{GroupId: awssdk.String("sg-1"), UserId: awssdk.String("1")}, {GroupId: awssdk.String("sg-2"), UserId: awssdk.String("2")},
			}},
		{IpProtocol: awssdk.String("-1"), FromPort: awssdk.Int32(0), ToPort: awssdk.Int32(0),
			IpRanges: []types.IpRange{{CidrIp: awssdk.String("0.0.0.0/0")}}},
		{IpProtocol: awssdk.String("58"), FromPort: awssdk.Int32(-1), ToPort: awssdk.Int32(-1),
			Ipv6Ranges: []types.Ipv6Range{{CidrIpv6: awssdk.String("::/0")}}},
	}, "1")
	want := []rule{
		{protocol: "tcp", from: 80, to: 81, cidr: "10.0.0.0/8"}, {protocol: "tcp", from: 80, to: 81, cidr: "192.0.2.1/32"},
		{protocol: "tcp", from: 80, to: 81, cidr: "2001:db8::/32"},
		{protocol: "tcp", from: 80, to: 81, group: "sg-1"}, {protocol: "tcp", from: 80, to: 81, group: "sg-2", owner: "2"},
		{protocol: "tcp", from: 80, to: 81, prefixList: "pl-1"},
		{protocol: "-1", from: -1, to: -1, cidr: "0.0.0.0/0"}, {protocol: "icmpv6", from: -1, to: -1, cidr: "::/0"},
	}
	if d := cmp.Diff(want, got, cmp.AllowUnexported(rule{})); d != "" {
		t.Error(d)
	}
}

func TestRuleText(t *testing.T) {
	pools := map[string]string{"sg-1": "zk"}
	for _, test := range []struct {
		r    rule
		want string
	}{
		{rule{protocol: "tcp", from: 22, to: 22, cidr: "0.0.0.0/0"}, "allow tcp 22 from 0.0.0.0/0"},
		{rule{protocol: "-1", from: -1, to: -1, group: "sg-1"}, "allow all from pool zk"},
		{rule{protocol: "icmpv6", from: -1, to: -1, cidr: "::/0"}, "allow icmp6 from ::/0"},
		{rule{protocol: "tcp", from: 1, to: 9, group: "sg-9"}, "allow tcp 1-9 from sg-9"},
		{rule{protocol: "tcp", from: 1, to: 9, prefixList: "pl-9"}, "allow tcp 1-9 from pl-9"},
	} {
		if got := test.r.Text(pools); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

// hostRules returns n rules, each of which allows SSH from a different /32 address.
func hostRules(n int) (rules []provider.FirewallRule) {
	for i := range n {
		address := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
		rules = append(rules, provider.FirewallRule{Protocol: "tcp", First: 22, Last: 22, From: netip.PrefixFrom(address, 32)})
	}
	return rules
}

func TestPlanWarnsOfManyRules(t *testing.T) {
	for n, want := range map[int]string{
		60:   "",
		61:   "61 rules for IPv4, so that machines are in up to 2 security groups",
		301:  "unless the account's quota",
		1001: "more than the 1000 that EC2 allows",
	} {
		warnings, err := checkRuleCount(hostRules(n))
		unexpectedWarning := want == "" && len(warnings) > 0
		wantErr := n > 1000
		if got := fmt.Sprint(warnings, err); !strings.Contains(got, want) || unexpectedWarning || (err != nil) != wantErr {
			t.Errorf("%d rules: got %s, want %q (as an error: %t)", n, got, want, wantErr)
		}
	}
}

// TestMoreRulesThanAGroupTakes checks that rules beyond a security group's quota of 60 go into overflow groups, which both existing and
// new machines join.
func TestMoreRulesThanAGroupTakes(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "large-firewalls"))
	p := c.provider(t, "c1", nil)
	launch(t, p, requestFor(t, p, "m-1", &provisionrv1.Wish{}))
	rules := func() (all []string) {
		for _, g := range c.Groups() {
			for _, r := range g.Rules {
				if g.Tags[provider.TagCluster] == "c1" && strings.HasPrefix(r, "in ") {
					all = append(all, r)
				}
			}
		}
		return all
	}
	firewall := provider.Firewall{ClusterID: "c1", Pool: "zk"}
	for _, wanted := range [][]provider.FirewallRule{hostRules(130), hostRules(140)[5:], hostRules(70)[69:], hostRules(130)} {
		firewall.Rules = wanted
		for range 2 {
			if err := p.EnsureFirewall(t.Context(), firewall); err != nil {
				t.Fatal(err)
			}
		}
		if plan, err := p.PlanFirewall(t.Context(), firewall); err != nil || plan.Differs() || len(rules()) != len(wanted) {
			t.Errorf("%d rules are there, %d are wanted; still to do: %q, %v", len(rules()), len(wanted), plan.Lines(), err)
		}
	}
	offer, err := p.Resolve(t.Context(), &provisionrv1.Wish{ClusterId: "c1", Pool: "zk", Os: debian()})
	if err != nil || len(offer.GetChoices()[0].GetGroups()) != 3 || len(c.instancesOf("m-1")[0].Groups) != 3 {
		t.Errorf("a new machine has %v, the old one %v, error %v; want 3 groups each", offer.GetChoices(), c.instancesOf("m-1")[0].Groups, err)
	}
	// Five groups of 60 rules are the limit.
	firewall.Rules = hostRules(301)
	err = p.EnsureFirewall(t.Context(), firewall)
	if provider.KindOf(err) != provider.QuotaExceeded || !strings.Contains(err.Error(), "1 rules of pool zk do not fit in 5 security groups") {
		t.Errorf("got %v, want QuotaExceeded for one rule", err)
	}
	if err := p.Terminate(t.Context(), "m-1", ""); err != nil {
		t.Fatal(err)
	}
	if err := p.DeleteFirewall(t.Context(), "zk"); err != nil || len(rules()) > 0 {
		t.Errorf("%d rules are left, error %v; want none", len(rules()), err)
	}
}

// Safeguard: A rule is not deleted to make room if its replacement still would not fit.
func TestRuleStaysWhileItsReplacementDoesNotFit(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "large-firewalls"))
	p := c.provider(t, "c1", nil)
	old := provider.FirewallRule{Protocol: "udp", First: 53, Last: 53, From: netip.MustParsePrefix("10.0.0.0/8")}
	f := provider.Firewall{ClusterID: "c1", Pool: "zk", Rules: append(hostRules(299), old)}
	if err := p.EnsureFirewall(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	f.Rules = append(hostRules(300), provider.FirewallRule{Protocol: "udp", First: 53, Last: 54, From: old.From})
	if err := p.EnsureFirewall(t.Context(), f); provider.KindOf(err) != provider.QuotaExceeded {
		t.Errorf("got %v, want QuotaExceeded", err)
	}
	if plan, err := p.PlanFirewall(t.Context(), f); err != nil || !slices.Contains(plan.Remove, old.String()) {
		t.Errorf("plan = %q, %v; want the old rule for port 53 to be still present, pending removal", plan.Lines(), err)
	}
}
