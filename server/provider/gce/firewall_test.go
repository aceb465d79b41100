package gce_test

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/gce"
)

// An old rule stays until its replacement exists, unless only its removal can make room in the quota.
func TestOldRuleOutlivesAFailedReplacement(t *testing.T) {
	for refusal, want := range map[gcetest.Answer]int{{Status: 503}: 1, {Status: 403, Reason: "quotaExceeded"}: 0} {
		h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
		p := h.new(t, cluster, true)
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
		if rules, _ := h.rules(t, cluster, "web"); err == nil || len(rules) != want {
			t.Errorf("after %v the rules are %v, want %d", err, rules, want)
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

// change gives the group the rules of f, and checks at every call that those of open are in force.
func (h *harness) change(t *testing.T, p *gce.Provider, f, open provider.Firewall) error {
	t.Helper()
	check := func(c gcetest.Call) {
		have, _ := h.rules(t, cluster, "web")
		for _, r := range open.Rules {
			if !slices.ContainsFunc(have, r.Overlaps) {
				t.Errorf("before %s, %s is closed", c.Method, r)
			}
		}
	}
	h.SetWatch(check)
	defer h.SetWatch(nil)
	defer check(gcetest.Call{Method: "the end"})
	return p.EnsureFirewall(t.Context(), f)
}

func (h *harness) has(t *testing.T, f provider.Firewall, resources int) {
	t.Helper()
	have, _ := h.rules(t, cluster, "web")
	if got := (provider.Firewall{Rules: have}).Texts(); !maps.Equal(got, f.Texts()) || len(h.Firewalls()) != resources {
		t.Errorf("got %v in %d rules, want %v in %d", have, len(h.Firewalls()), f.Rules, resources)
	}
}

// Safeguard: Changing a firewall group's ranges does not needlessly interrupt traffic that stays allowed.
func TestRangesShareRules(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, p := start(t, gcetest.Config{})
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
			if err := h.change(t, p, f, both); err != nil {
				t.Fatal(err)
			}
			h.has(t, f, 5)
		}
	})
}

func TestMoreRangesThanARuleTakes(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.new(t, cluster, true)
	var rules []string
	for n := range 5002 {
		rules = append(rules, fmt.Sprintf("80 10.0.%d.%d/32", n/256, n%256))
	}
	for _, f := range []provider.Firewall{allowing(rules[1:]...), allowing(rules...)} {
		if err := p.EnsureFirewall(t.Context(), f); err != nil {
			t.Fatal(err)
		}
		h.has(t, f, 5)
	}
}

// Version 0.2.0 made a rule for each range. They are merged even at the quota, and nobody is blamed for the difference.
// Safeguard: Changing a firewall group's ranges does not needlessly interrupt traffic that stays allowed.
func TestRulesOfSingleRangesAreMerged(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, p := start(t, gcetest.Config{})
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
			t.Errorf("the plan is %q, %v", plan, err)
		}
		if err := h.change(t, p, f, f); err != nil {
			t.Fatal(err)
		}
		h.has(t, f, 3)
	})
}

// Safeguard: A rule is deleted before its replacement exists only if the quota leaves no other way.
func TestFirewallAtTheQuota(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, p := start(t, gcetest.Config{})
		h := &harness{Server: s}
		if err := p.EnsureFirewall(t.Context(), allowing("22 10.9.0.0/16", "80 10.1.0.0/16")); err != nil {
			t.Fatal(err)
		}
		s.SetQuota(gcetest.Global, "FIREWALLS", 4)
		web := allowing("80 10.1.0.0/16")
		tooMany := allowing("1 10.5.0.0/16", "2 10.6.0.0/16", "80-81 10.0.0.0/8")
		if _, err := p.PlanFirewall(t.Context(), tooMany); provider.KindOf(err) != provider.QuotaExceeded ||
			!strings.Contains(err.Error(), "4 are used and 1 more") {
			t.Errorf("the plan of a rule too many: %v", err)
		}
		if err := h.change(t, p, tooMany, web); provider.KindOf(err) != provider.QuotaExceeded {
			t.Errorf("a rule too many: %v", err)
		}
		if have, _ := h.rules(t, cluster, "web"); slices.ContainsFunc(have, allowing("22 10.9.0.0/16").Rules[0].Overlaps) {
			t.Errorf("port 22 is still open: %v", have)
		}
		fits := allowing("3 10.7.0.0/16", "80-81 10.0.0.0/8")
		if err := p.EnsureFirewall(t.Context(), fits); err != nil {
			t.Fatal(err)
		}
		h.has(t, fits, 4)
	})
}

func TestRulesFollowAChangeOfNetwork(t *testing.T) {
	for _, to := range []string{gcetest.OpenNetwork, gcetest.SharedNetwork} {
		h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
		p := h.new(t, cluster, true)
		for _, step := range []struct {
			network string
			others  bool
			want    int
		}{{"", false, 3}, {to, true, 6}, {"", true, 6}, {to, false, 3}} {
			f := allowing("80 10.1.0.0/16")
			f.Network, f.OtherNetworks = &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: step.network}}, step.others
			if err := p.EnsureFirewall(t.Context(), f); err != nil {
				t.Fatal(err)
			}
			rules := slices.DeleteFunc(h.Firewalls(), func(x compute.Firewall) bool { return len(x.TargetTags) == 0 })
			if plan, err := p.PlanFirewall(t.Context(), f); err != nil || plan.Differs() || len(rules) != step.want {
				t.Fatalf("%+v: there are %d rules, and the plan is %q, %v", step, len(rules), plan.Lines(), err)
			}
		}
	}
}

// A network is global, so a pool that moves to another region has two providers' rules for one tag.
func TestRulesOfTheOtherRegionStay(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	spec := h.spec(true)
	spec.Region = gcetest.OtherRegion
	next, err := gce.New(gce.Config{ClusterID: cluster, Spec: spec, HTTP: h.http, Limiter: provider.NewLimiter(provider.Bucket{}, nil)})
	if err != nil {
		t.Fatal(err)
	}
	old, wanted := h.new(t, cluster, true), allowing("80 10.1.0.0/16")
	err = errors.Join(next.EnsureFirewall(t.Context(), wanted), old.EnsureFirewall(t.Context(), allowing("80 10.2.0.0/16")),
		old.DeleteFirewall(t.Context(), "web"))
	if err != nil {
		t.Fatal(err)
	}
	h.has(t, wanted, 3)
}
