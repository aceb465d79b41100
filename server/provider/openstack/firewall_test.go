package openstack

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/server/provider"
)

// addWebGroup creates the security group of pool web and limits the number of rules. Rules are identified by their last port: open
// returns those of the current inbound rules, and deleted collects those of deleted rules.
func (c *fakeCloud) addWebGroup(quota int) (open func() []int, deleted *[]int) {
	deleted = new([]int)
	port := func(r object) int { n, _ := r["port_range_max"].(float64); return int(n) }
	c.Groups = []object{{"id": "g", "name": "provisionr-c1-web", "description": "provisionr-cluster=c1"}}
	c.RuleQuota = quota
	c.RuleDeleted = func(r object) { *deleted = append(*deleted, port(r)) }
	return func() (ports []int) {
		for _, r := range c.Groups[0]["security_group_rules"].([]object)[len(defaultEgressRules):] {
			ports = append(ports, port(r))
		}
		slices.Sort(ports)
		return ports
	}, deleted
}

// Safeguard: A rule is deleted before its replacement exists only if the quota leaves no other way.
func TestFirewallConvergesAtItsQuota(t *testing.T) {
	c := newFakeCloud()
	open, deleted := c.addWebGroup(len(defaultEgressRules) + 2)
	p := c.provider(t, "c1").(*Provider)
	// The quota allows two inbound rules. Each step starts from the result of the previous step.
	for _, step := range []struct {
		name          string
		ranges        [][2]uint16
		kind          provider.ErrorKind
		open, deleted []int
	}{
		{name: "fill the quota", ranges: [][2]uint16{{80, 80}, {22, 22}}, open: []int{22, 80}},
		{
			name:   "the rule for a closed port is deleted first",
			ranges: [][2]uint16{{80, 81}, {443, 443}}, open: []int{81, 443}, deleted: []int{22, 80},
		},
		{
			name:   "a rule stays if its replacement does not fit",
			ranges: [][2]uint16{{1, 1}, {2, 2}, {80, 82}}, kind: provider.QuotaExceeded, open: []int{1, 81}, deleted: []int{443},
		},
	} {
		f := provider.Firewall{Pool: "web"}
		for _, r := range step.ranges {
			f.Rules = append(f.Rules, provider.FirewallRule{Protocol: "tcp", First: r[0], Last: r[1], From: netip.MustParsePrefix("10.0.0.0/8")})
		}
		*deleted = nil
		if err := p.EnsureFirewall(t.Context(), f); provider.KindOf(err) != step.kind || !slices.Equal(open(), step.open) ||
			!slices.Equal(*deleted, step.deleted) {
			t.Errorf("%s: %v are open after deleting %v, %v; want %v after %v", step.name, open(), *deleted, err, step.open, step.deleted)
		}
	}
}

func TestGroupIsPlannedAndDeletedWithTheRulesThatNameIt(t *testing.T) {
	c := newFakeCloud()
	open, _ := c.addWebGroup(10)
	p := c.provider(t, "c1").(*Provider)
	f := provider.Firewall{Pool: "db", Rules: []provider.FirewallRule{{Protocol: "tcp", First: 80, Last: 80, Pool: "db"}}}
	want := []string{"create the group of pool db", "+ allow tcp 80 from pool db"}
	if plan, err := p.PlanFirewall(t.Context(), f); err != nil || !slices.Equal(plan.Lines(), want) {
		t.Errorf("got the plan %q, %v; want %q", plan.Lines(), err, want)
	}
	// Let web admit db. Deleting db's group must then also delete web's rules that refer to it.
	c.Groups = append(c.Groups, object{"id": "h", "name": "provisionr-c1-db", "description": "provisionr-cluster=c1"})
	f.Pool = "web"
	if err := p.EnsureFirewall(t.Context(), f); err != nil || len(open()) != 2 {
		t.Fatalf("got %v, %v; want a rule for each IP version", open(), err)
	}
	if err := p.DeleteFirewall(t.Context(), "db"); err != nil || len(open()) > 0 || len(c.Groups) != 1 {
		t.Errorf("got %v and the groups %v, want only web's group, without inbound rules", err, c.Groups)
	}
}
