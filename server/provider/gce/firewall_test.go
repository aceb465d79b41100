package gce_test

import (
	"net/netip"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/server/provider"
)

// An old rule stays until its replacement exists, unless only its removal can make room in the quota.
func TestOldRuleOutlivesAFailedReplacement(t *testing.T) {
	for refusal, want := range map[gcetest.Answer]int{{Status: 503}: 1, {Status: 403, Reason: "quotaExceeded"}: 0} {
		h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
		p := h.new(t, cluster, true)
		allow := func(from string) error {
			rule := provider.FirewallRule{Protocol: "tcp", First: 80, Last: 80, From: netip.MustParsePrefix(from)}
			return p.EnsureFirewall(t.Context(), provider.Firewall{ClusterID: cluster, Pool: "web", Rules: []provider.FirewallRule{rule}})
		}
		if err := allow("10.1.0.0/16"); err != nil {
			t.Fatal(err)
		}
		h.SetFault(func(c gcetest.Call) (f gcetest.Fault) {
			if c.Method == "compute.firewalls.insert" {
				f.Before = &refusal
			}
			return f
		})
		err := allow("10.0.0.0/8")
		if rules, _ := h.rules(t, cluster, "web"); err == nil || len(rules) != want {
			t.Errorf("after %v the rules are %v, want %d", err, rules, want)
		}
	}
}
