package reach

import (
	"cmp"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// ruleLimits is the number of rules that a pool can have under each cloud's default quota: five AWS security groups of 60, the
// effective rules of a Hetzner firewall, and the ranges of one rule at Google. defaultRuleLimit is an Azure group's limit minus
// Provisionr's deny rules.
var ruleLimits = map[string]int{"aws": 300, "hetzner": 500, "gce": 5000}

const defaultRuleLimit = 994

// Group is a pool's cloud firewall, such as an AWS security group, in one place. A place is a provider and network.
type Group struct {
	Rules []firewall.Allow
	// Kept describes the traffic that the group blocks although the machines' own firewalls allow it.
	Kept []string
	// Shared is set if the pool is in other networks of the same account, where its group has the same rules.
	Shared bool
}

// GroupOf compiles a pool's group in one place. The pool and network need not be applied yet. The result is deterministic.
//
// The group applies to all machines at once, so during a rollout it allows the traffic of both the old and the new generation.
// Otherwise removing a rule would cut off the machines that the rollout has not reached. Their own firewalls block the traffic that
// only the new generation allows.
//
// Machines in other places are allowed by address. If that exceeds the cloud's rule limit, the places with the most machines are
// allowed by range instead, but only if the machines' own firewalls are enforced.
func GroupOf(s *state.Snapshot, pool *provisionrv1.Pool, provider string, network *provisionrv1.Network) Group {
	v := currentView(s, pool, provider, network)
	generations := []*provisionrv1.Pool{pool, s.PoolAt(pool, state.Wanted(pool, nil))}
	// Even in the last wave, a machine keeps its generation while it waits to be moved, and its old port until its service has left it.
	proven := s.PoolAt(pool, s.LastProven(pool.GetMetadata().GetName(), 0).GetGeneration())
	if len(v.places) > 1 || len(firewall.Moved(proven.GetSpec(), pool.GetSpec())) > 0 {
		generations = append(generations, proven)
	}
	var views []view
	for _, v.pool = range slices.CompactFunc(slices.Clone(generations), sameFirewall) {
		views = append(views, v)
	}
	if slices.ContainsFunc(generations, func(p *provisionrv1.Pool) bool { return p.GetSpec().GetMode() == "audit" }) {
		return compile(views, 0)
	}
	limit := cmp.Or(ruleLimits[spec.ProviderKind(s.Provider(provider))], defaultRuleLimit)
	for maxAddresses := limit; ; maxAddresses /= 2 {
		if g := compile(views, maxAddresses); len(g.Rules) <= limit || maxAddresses == 1 {
			return g
		}
	}
}

// compile merges the rules of several generations, newest first, into one group. maxAddresses is [firewall.Topology.MostAddresses].
func compile(generations []view, maxAddresses int) Group {
	g := Group{Shared: len(generations[0].placesInSameAccount()) > 0}
	seen := map[firewall.Allow]bool{}
	for i, v := range generations {
		f, own, err := v.firewall()
		if err != nil {
			continue // Admission rejects invalid rules. Fail closed anyway.
		}
		w := v.topology()
		w.MostAddresses = maxAddresses
		rules, kept := f.Cloud(own, w)
		if i == 0 {
			g.Kept = kept
		}
		for _, r := range rules {
			if !seen[r] {
				seen[r], g.Rules = true, append(g.Rules, r)
			}
		}
	}
	// Clouds limit the number of rules, so a source that is allowed every protocol needs no other.
	g.Rules = slices.DeleteFunc(g.Rules, func(r firewall.Allow) bool {
		return r.Protocol != firewall.All && seen[firewall.Allow{Protocol: firewall.All, From: r.From, Pool: r.Pool}]
	})
	return g
}

// sameFirewall reports whether two generations have the same rules, including those for sshd and the VPN.
func sameFirewall(one, other *provisionrv1.Pool) bool {
	a, b := one.GetSpec(), other.GetSpec()
	return firewall.Same(a, b) && a.GetVpn().GetName() == b.GetVpn().GetName()
}
