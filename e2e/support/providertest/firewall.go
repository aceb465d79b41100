package providertest

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/server/provider"
)

// peer is a second pool, used as a source in the first pool's rules.
const peer = "peer"

func fromRange(protocol string, port uint16, from string) provider.FirewallRule {
	return provider.FirewallRule{Protocol: protocol, First: port, Last: port, From: netip.MustParsePrefix(from)}
}

func fromPool(protocol string, port uint16, pool string) provider.FirewallRule {
	return provider.FirewallRule{Protocol: protocol, First: port, Last: port, Pool: pool}
}

func (r *run) firewall(t *testing.T, p provider.Provider, pool string, rules ...provider.FirewallRule) provider.Firewall {
	t.Helper()
	return provider.Firewall{ClusterID: r.cluster, ClusterName: r.cluster, Pool: pool, Network: r.networkOf(t, p), Rules: rules}
}

// groups returns p as FirewallGroups, or fails the test.
func (r *run) groups(t *testing.T, p provider.Provider) provider.FirewallGroups {
	t.Helper()
	groups, ok := p.(provider.FirewallGroups)
	if !ok {
		t.Fatal("the provider has no firewall groups, and Config.Without does not say why")
	}
	return groups
}

func (r *run) ensureFirewall(t *testing.T, groups provider.FirewallGroups, f provider.Firewall) {
	t.Helper()
	if err := groups.EnsureFirewall(t.Context(), f); err != nil {
		t.Fatalf("EnsureFirewall: %v", err)
	}
}

// deleteGroup deletes a group, retrying until no machine uses it.
func (r *run) deleteGroup(t *testing.T, groups provider.FirewallGroups, pool string) {
	t.Helper()
	r.eventually(t, "the group of "+pool+" can be deleted", func() (bool, any) {
		err := groups.DeleteFirewall(t.Context(), pool)
		return err == nil, err
	})
}

func sortedRuleTexts(rules []provider.FirewallRule) []string {
	var lines []string
	for _, rule := range rules {
		lines = append(lines, rule.String())
	}
	slices.Sort(lines)
	return lines
}

// awaitRules waits until the pool's firewall group has exactly these rules. With Config.RangesOnly, rules whose source is a pool are
// not expected.
func (r *run) awaitRules(t *testing.T, pool string, wanted ...provider.FirewallRule) {
	t.Helper()
	wanted = slices.DeleteFunc(slices.Clone(wanted), func(rule provider.FirewallRule) bool { return r.RangesOnly && rule.Pool != "" })
	r.eventually(t, "the group of "+pool+" has its rules", func() (bool, any) {
		rules, ok := r.Cloud.Rules(t, r.cluster, pool)
		return ok && slices.Equal(sortedRuleTexts(rules), sortedRuleTexts(wanted)), strings.Join(sortedRuleTexts(rules), "; ")
	})
}

func (r *run) awaitGroups(t *testing.T, groups provider.FirewallGroups, wanted ...string) {
	t.Helper()
	r.eventually(t, "there are just the groups of "+strings.Join(wanted, ", "), func() (bool, any) {
		pools, err := groups.Firewalls(t.Context())
		if err != nil {
			t.Fatalf("Firewalls: %v", err)
		}
		slices.Sort(pools)
		return slices.Equal(pools, wanted), pools
	})
}

// firewallConverges checks that rules are created and replaced, and that manual changes are reverted.
func (r *run) firewallConverges(t *testing.T, p provider.Provider) {
	groups := r.groups(t, p)
	r.awaitGroups(t, groups)
	many := []provider.FirewallRule{
		fromRange("tcp", 22, "0.0.0.0/0"), fromRange("tcp", 443, "10.0.0.0/8"), fromRange("tcp", 443, "192.168.0.0/16"),
		{Protocol: "tcp", First: 8000, Last: 8100, From: netip.MustParsePrefix("10.0.0.0/8")},
		fromRange("udp", 53, "10.0.0.0/8"), fromRange("icmp", 0, "0.0.0.0/0"),
		fromPool("tcp", 2181, pool), fromPool("tcp", 2181, peer), fromPool("udp", 4789, peer), fromPool("all", 0, pool),
		fromPool("112", 0, peer), fromRange("50", 0, "10.0.0.0/8"),
	}
	for range 2 {
		r.ensureFirewall(t, groups, r.firewall(t, p, pool, many...))
		r.awaitRules(t, pool, many...)
	}
	if r.RangesOnly {
		r.ensureFirewall(t, groups, r.firewall(t, p, peer))
	}
	// A group that a rule names as its source is created too, without any rules.
	r.awaitRules(t, peer)
	r.awaitGroups(t, groups, peer, pool)
	others := []provider.FirewallRule{fromRange("tcp", 22, "10.1.0.0/16"), fromRange("tcp", 443, "10.0.0.0/8"), fromPool("tcp", 2181, peer)}
	if r.RangesOnly {
		others = others[:2]
	}
	r.ensureFirewall(t, groups, r.firewall(t, p, pool, others...))
	r.awaitRules(t, pool, others...)
	byHand := fromRange("tcp", 3389, "0.0.0.0/0")
	r.Cloud.AddRule(t, r.cluster, pool, byHand)
	r.awaitRules(t, pool, append(slices.Clone(others), byHand)...)
	r.eventually(t, "what was added by hand is removed", func() (bool, any) {
		r.ensureFirewall(t, r.groups(t, r.New(t, r.cluster)), r.firewall(t, p, pool, others...))
		rules, _ := r.Cloud.Rules(t, r.cluster, pool)
		return slices.Equal(sortedRuleTexts(rules), sortedRuleTexts(others)), sortedRuleTexts(rules)
	})
	// Two groups can name each other as sources.
	r.ensureFirewall(t, groups, r.firewall(t, p, peer, fromPool("tcp", 9000, pool)))
	r.awaitRules(t, peer, fromPool("tcp", 9000, pool))
	r.awaitRules(t, pool, others...)
	r.ensureFirewall(t, groups, r.firewall(t, p, pool))
	r.awaitRules(t, pool)

	// Another cluster can neither see nor delete the groups.
	other := r.groups(t, r.New(t, r.cluster+"x"))
	r.awaitGroups(t, other)
	if err := other.DeleteFirewall(t.Context(), peer); err != nil {
		t.Errorf("DeleteFirewall by another cluster: %v", err)
	}
	r.awaitRules(t, peer, fromPool("tcp", 9000, pool))
	r.deleteGroup(t, groups, pool)
	r.deleteGroup(t, groups, peer)
	r.awaitGroups(t, groups)
	if !r.RangesOnly {
		r.firewallPackets(t, p, groups)
	}
}

// firewallPlan checks that PlanFirewall describes the changes without making them.
func (r *run) firewallPlan(t *testing.T, p provider.Provider) {
	groups := r.groups(t, p)
	unchanged, removed, added := fromRange("tcp", 22, "0.0.0.0/0"), fromPool("tcp", 2181, pool), fromRange("udp", 53, "10.0.0.0/8")
	if r.RangesOnly {
		removed = fromRange("tcp", 2181, "192.0.2.0/24")
	}
	plan := func(rules ...provider.FirewallRule) provider.FirewallPlan {
		t.Helper()
		planned, err := groups.PlanFirewall(t.Context(), r.firewall(t, p, pool, rules...))
		if err != nil {
			t.Fatalf("PlanFirewall: %v", err)
		}
		slices.Sort(planned.Add)
		return planned
	}
	if got, want := plan(unchanged, removed), sortedRuleTexts([]provider.FirewallRule{unchanged, removed}); !slices.Equal(got.Add,
		want) || len(got.Remove) > 0 {
		t.Errorf("a new group is planned as %q, want it to add %q", got.Lines(), want)
	}
	if _, ok := r.Cloud.Rules(t, r.cluster, pool); ok {
		t.Error("PlanFirewall made the group")
	}
	r.ensureFirewall(t, groups, r.firewall(t, p, pool, unchanged, removed))
	r.awaitRules(t, pool, unchanged, removed)
	r.eventually(t, "there is nothing more to do", func() (bool, any) {
		lines := plan(removed, unchanged).Lines()
		return len(lines) == 0, lines
	})
	if got, want := plan(unchanged, added).Lines(), []string{"+ " + added.String(), "- " + removed.String()}; !slices.Equal(got, want) {
		t.Errorf("two changes are planned as %q, want %q", got, want)
	}
	// "All ports" can be written as no range or as 1-65535. The plan must treat both as one rule.
	bare, ranged := fromRange("udp", 0, "10.0.0.0/8"), added
	ranged.First, ranged.Last = 1, 65535
	if got := plan(unchanged, removed, bare, ranged).Add; len(got) != 1 {
		t.Errorf("one new rule is planned as %q, want one addition", got)
	}
	r.awaitRules(t, pool, unchanged, removed)
	r.deleteGroup(t, groups, pool)
}

// firewallDelete checks that groups can be deleted although they name each other, but not while a machine uses them.
// Safeguard: A firewall group that a machine uses is not deleted.
func (r *run) firewallDelete(t *testing.T, p provider.Provider) {
	groups := r.groups(t, p)
	if err := groups.DeleteFirewall(t.Context(), pool); err != nil {
		t.Errorf("DeleteFirewall of an absent group: %v", err)
	}
	r.ensureFirewall(t, groups, r.firewall(t, p, pool, fromPool("tcp", 1, peer), fromPool("tcp", 2, pool)))
	r.ensureFirewall(t, groups, r.firewall(t, p, peer, fromPool("tcp", 3, pool), fromRange("tcp", 4, "0.0.0.0/0")))
	request := r.request(t, p)
	i := r.launch(t, p, request)
	r.awaitOnly(t, p, i)
	wantErrorKind(t, "DeleteFirewall of a group that a machine uses", groups.DeleteFirewall(t.Context(), pool), provider.Unknown)
	if _, ok := r.Cloud.Rules(t, r.cluster, pool); !ok {
		t.Error("a group that a machine uses was deleted")
	}
	r.awaitRules(t, peer, fromPool("tcp", 3, pool), fromRange("tcp", 4, "0.0.0.0/0"))
	r.terminate(t, p, i)
	r.deleteGroup(t, groups, pool)
	r.awaitGroups(t, groups, peer)
	r.awaitRules(t, peer, fromRange("tcp", 4, "0.0.0.0/0"))
	r.deleteGroup(t, groups, peer)
	r.awaitGroups(t, groups)
}

// firewallLost checks that retrying EnsureFirewall completes a change whose response was lost.
func (r *run) firewallLost(t *testing.T, p provider.Provider) {
	groups := r.groups(t, p)
	rules := []provider.FirewallRule{fromRange("tcp", 22, "0.0.0.0/0"), fromPool("tcp", 2181, peer)}
	r.Cloud.LoseResponse(t, FirewallOp)
	err := groups.EnsureFirewall(t.Context(), r.firewall(t, p, pool, rules...))
	wantErrorKind(t, "EnsureFirewall without a response", err, provider.Unknown)
	r.ensureFirewall(t, r.groups(t, r.New(t, r.cluster)), r.firewall(t, p, pool, rules...))
	r.awaitRules(t, pool, rules...)
	r.deleteGroup(t, groups, pool)
	r.deleteGroup(t, groups, peer)
}
