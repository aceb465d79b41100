package gce_test

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/gce"
)

// An old rule stays until its replacement exists, unless only its removal can make room in the quota.
func TestOldRuleOutlivesAFailedReplacement(t *testing.T) {
	for refusal, wantRules := range map[gcetest.Answer]int{{Status: 503}: 1, {Status: 403, Reason: "quotaExceeded"}: 0} {
		h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
		p := h.newProvider(t, cluster, true)
		allow := func(from string, last uint16) error {
			rule := provider.FirewallRule{Protocol: "tcp", First: 80, Last: last, From: netip.MustParsePrefix(from)}
			return p.EnsureFirewall(t.Context(), provider.Firewall{ClusterID: cluster, Pool: "web", Rules: []provider.FirewallRule{rule}})
		}
		if err := allow("10.1.0.0/16", 80); err != nil {
			t.Fatal(err)
		}
		h.SetFault(func(c gcetest.Call) (f gcetest.Fault) {
			if c.Method == "compute.firewalls.insert" {
				f.Before = &refusal
			}
			return f
		})
		err := allow("10.0.0.0/8", 81)
		if rules, _ := h.rules(t, cluster, "web"); err == nil || len(rules) != wantRules {
			t.Errorf("after %v the rules are %v, want %d", err, rules, wantRules)
		}
	}
}

// allowing returns a pool's firewall from rules such as "80 10.1.0.0/16" or "80-90 10.1.0.0/16".
func allowing(rules ...string) provider.Firewall {
	f := provider.Firewall{ClusterID: cluster, Pool: "web"}
	for _, text := range rules {
		ports, from, _ := strings.Cut(text, " ")
		r := provider.FirewallRule{Protocol: "tcp", From: netip.MustParsePrefix(from)}
		if n, _ := fmt.Sscanf(ports, "%d-%d", &r.First, &r.Last); n == 1 {
			r.Last = r.First
		}
		f.Rules = append(f.Rules, r)
	}
	return f
}

// ensureWithoutInterruption applies the firewall f. At every API call, and at the end, it checks that the traffic in stillOpen is
// allowed.
func (h *harness) ensureWithoutInterruption(t *testing.T, p *gce.Provider, f, stillOpen provider.Firewall) error {
	t.Helper()
	check := func(c gcetest.Call) {
		have, _ := h.rules(t, cluster, "web")
		for _, r := range stillOpen.Rules {
			if !slices.ContainsFunc(have, r.Overlaps) {
				t.Errorf("before %s, %s is closed, want it open throughout", c.Method, r)
			}
		}
	}
	h.SetWatch(check)
	defer h.SetWatch(nil)
	defer check(gcetest.Call{Method: "the end"})
	return p.EnsureFirewall(t.Context(), f)
}

// expectFirewall checks that exactly the traffic of f is allowed, with the given number of VPC firewall rules. That number includes the
// pool's two deny rules.
func (h *harness) expectFirewall(t *testing.T, f provider.Firewall, wantRules int) {
	t.Helper()
	have, _ := h.rules(t, cluster, "web")
	if got := (provider.Firewall{Rules: have}).Texts(); !maps.Equal(got, f.Texts()) || len(h.Firewalls()) != wantRules {
		t.Errorf("got %v in %d rules, want %v in %d", have, len(h.Firewalls()), f.Rules, wantRules)
	}
}

// Safeguard: Changing a firewall group's ranges does not needlessly interrupt traffic that stays allowed.
func TestRangesShareRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		h := &harness{Server: s}
		before := allowing("80 10.1.0.0/16", "80 10.2.0.0/16", "80 10.3.0.0/16", "443 10.3.0.0/16", "80 10.4.0.0/16", "443 10.4.0.0/16",
			"80 fd00::/8")
		after := allowing("80 10.1.0.0/16", "443 10.1.0.0/16", "80 10.2.0.0/16", "80 10.3.0.0/16", "80-90 fd00::/8")
		both := allowing("80 10.1.0.0/16", "80 10.2.0.0/16", "80 10.3.0.0/16", "80 fd00::/8")
		if err := p.EnsureFirewall(t.Context(), before); err != nil {
			t.Fatal(err)
		}
		s.SetQuota(gcetest.Global, "FIREWALLS", 5)
		for _, f := range []provider.Firewall{after, before} {
			if err := h.ensureWithoutInterruption(t, p, f, both); err != nil {
				t.Fatal(err)
			}
			h.expectFirewall(t, f, 5)
		}
	})
}

func TestMoreRangesThanARuleTakes(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	var rules []string
	for n := range 5002 {
		rules = append(rules, fmt.Sprintf("80 10.0.%d.%d/32", n/256, n%256))
	}
	for _, f := range []provider.Firewall{allowing(rules[1:]...), allowing(rules...)} {
		if err := p.EnsureFirewall(t.Context(), f); err != nil {
			t.Fatal(err)
		}
		h.expectFirewall(t, f, 5)
	}
}

// Version 0.2.0 created a rule for each range. Such rules must be merged even when the quota is full, and the plan must show no change.
// Safeguard: Changing a firewall group's ranges does not needlessly interrupt traffic that stays allowed.
func TestRulesOfSingleRangesAreMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		h := &harness{Server: s}
		if err := p.EnsureFirewall(t.Context(), allowing()); err != nil {
			t.Fatal(err)
		}
		f := allowing("80 10.1.0.0/16", "80 10.2.0.0/16", "80 10.3.0.0/16")
		for n, r := range f.Rules {
			s.ChangeFirewall(fmt.Sprint("pv-old-", n), func(x *compute.Firewall) *compute.Firewall {
				x.Description = "provisionr cluster=c1 region=" + gcetest.Region + " pool=web from=" + r.From.String()
				x.TargetTags, x.SourceRanges = []string{"provisionr-c1-web"}, []string{r.From.String()}
				x.Allowed = []*compute.FirewallAllowed{{IPProtocol: "tcp", Ports: []string{"80"}}}
				return x
			})
		}
		s.SetQuota(gcetest.Global, "FIREWALLS", 5)
		if plan, err := p.PlanFirewall(t.Context(), f); err != nil || plan.Differs() {
			t.Errorf("plan = %q, %v; want no changes", plan, err)
		}
		if err := h.ensureWithoutInterruption(t, p, f, f); err != nil {
			t.Fatal(err)
		}
		h.expectFirewall(t, f, 3)
	})
}

// Safeguard: A rule is deleted before its replacement exists only if the quota leaves no other way.
func TestFirewallAtTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		h := &harness{Server: s}
		if err := p.EnsureFirewall(t.Context(), allowing("22 10.9.0.0/16", "80 10.1.0.0/16")); err != nil {
			t.Fatal(err)
		}
		s.SetQuota(gcetest.Global, "FIREWALLS", 4)
		web := allowing("80 10.1.0.0/16")
		// These rules need one more than the quota allows. The update must fail and keep port 80 open, but still close port 22.
		tooMany := allowing("1 10.5.0.0/16", "2 10.6.0.0/16", "80-81 10.0.0.0/8")
		if _, err := p.PlanFirewall(t.Context(), tooMany); provider.KindOf(err) != provider.QuotaExceeded ||
			!strings.Contains(err.Error(), "4 are used and 1 more") {
			t.Errorf("PlanFirewall with one rule too many: got %v, want QuotaExceeded with the counts", err)
		}
		if err := h.ensureWithoutInterruption(t, p, tooMany, web); provider.KindOf(err) != provider.QuotaExceeded {
			t.Errorf("EnsureFirewall with one rule too many: got %v, want QuotaExceeded", err)
		}
		if have, _ := h.rules(t, cluster, "web"); slices.ContainsFunc(have, allowing("22 10.9.0.0/16").Rules[0].Overlaps) {
			t.Errorf("port 22 is still open: %v", have)
		}
		// These rules fit once the old rules are deleted.
		fits := allowing("3 10.7.0.0/16", "80-81 10.0.0.0/8")
		if err := p.EnsureFirewall(t.Context(), fits); err != nil {
			t.Fatal(err)
		}
		h.expectFirewall(t, fits, 4)
	})
}

// TestRulesFollowAChangeOfNetwork moves a pool to another network. It has its three rules in both networks during the move, and only in
// the new network afterwards.
func TestRulesFollowAChangeOfNetwork(t *testing.T) {
	for _, to := range []string{gcetest.OpenNetwork, gcetest.SharedNetwork} {
		h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
		p := h.newProvider(t, cluster, true)
		for _, step := range []struct {
			network         string
			inOtherNetworks bool
			wantRules       int
		}{
			{network: "", wantRules: 3},
			{network: to, inOtherNetworks: true, wantRules: 6},
			{network: "", inOtherNetworks: true, wantRules: 6},
			{network: to, wantRules: 3},
		} {
			f := allowing("80 10.1.0.0/16")
			f.Network, f.OtherNetworks = &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: step.network}}, step.inOtherNetworks
			if err := p.EnsureFirewall(t.Context(), f); err != nil {
				t.Fatal(err)
			}
			rules := slices.DeleteFunc(h.Firewalls(), func(x compute.Firewall) bool { return len(x.TargetTags) == 0 })
			if plan, err := p.PlanFirewall(t.Context(), f); err != nil || plan.Differs() || len(rules) != step.wantRules {
				t.Fatalf("%+v: got %d rules and the plan %q, %v; want no changes", step, len(rules), plan.Lines(), err)
			}
		}
	}
}

// A network is global, so a pool that moves to another region has two providers' rules for one tag. The old region's provider must
// neither change nor delete the rules of the new region.
func TestRulesOfTheOtherRegionStay(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	spec := h.spec(true)
	spec.Region = gcetest.OtherRegion
	next, err := gce.New(gce.Config{ClusterID: cluster, Spec: spec, HTTP: h.http, Limiter: provider.NewLimiter(provider.Bucket{}, nil)})
	if err != nil {
		t.Fatal(err)
	}
	old, wanted := h.newProvider(t, cluster, true), allowing("80 10.1.0.0/16")
	err = errors.Join(next.EnsureFirewall(t.Context(), wanted), old.EnsureFirewall(t.Context(), allowing("80 10.2.0.0/16")),
		old.DeleteFirewall(t.Context(), "web"))
	if err != nil {
		t.Fatal(err)
	}
	h.expectFirewall(t, wanted, 3)
}
