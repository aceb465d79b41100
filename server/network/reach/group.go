package reach

import (
	"cmp"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// groupRoom is how many rules a pool can have by default, by kind of provider: five security groups of 60, the effective rules of a
// Hetzner firewall, and the ranges of one rule at Google. defaultRoom is what an Azure group has left beside our rules that deny.
var groupRoom = map[string]int{"aws": 300, "hetzner": 500, "gce": 5000}

const defaultRoom = 994

// Group is a pool's cloud firewall group in one place.
type Group struct {
	Rules []firewall.Allow
	// Kept describes what it blocks although the machines admit it.
	Kept []string
	// Shared is set if the pool is in other networks of the same account, where its group has the same rules.
	Shared bool
}

// GroupOf compiles a pool's group in one place. The pool and network need not be applied yet. The result is deterministic.
//
// The group is in front of all machines, so it also admits what the settled generation does. Otherwise a removed rule would cut off the
// machines that a first wave, a pause or a missing approval protects. Their own firewalls keep out what only the newer one admits.
//
// Machines in other places are admitted by address. If the cloud has no room for that, the places with the most machines are admitted by
// range until it has, but only if the machines' own firewalls are enforced.
func GroupOf(s *state.Snapshot, pool *provisionrv1.Pool, provider string, network *provisionrv1.Network) Group {
	v := now(s, pool, provider, network)
	generations := []*provisionrv1.Pool{pool, s.PoolAt(pool, state.Wanted(pool, nil))}
	if len(v.places) > 1 {
		// A machine that waits to be moved keeps its generation even in the last wave.
		generations = append(generations, s.PoolAt(pool, s.LastProven(pool.GetMetadata().GetName(), 0).GetGeneration()))
	}
	var views []view
	for _, v.pool = range slices.CompactFunc(slices.Clone(generations), sameFirewall) {
		views = append(views, v)
	}
	if slices.ContainsFunc(generations, func(p *provisionrv1.Pool) bool { return p.GetSpec().GetMode() == "audit" }) {
		return compile(views, 0)
	}
	room := cmp.Or(groupRoom[spec.ProviderKind(s.Provider(provider))], defaultRoom)
	for most := room; ; most /= 2 {
		if g := compile(views, most); len(g.Rules) <= room || most == 1 {
			return g
		}
	}
}

// compile joins the groups of some generations, of which the first is the newest. most is [firewall.World.MostAddresses].
func compile(generations []view, most int) Group {
	g := Group{Shared: len(generations[0].sharers()) > 0}
	seen := map[firewall.Allow]bool{}
	for i, v := range generations {
		f, own, err := v.firewall()
		if err != nil {
			continue // Admission rejects invalid rules. Fail closed anyway.
		}
		w := v.world()
		w.MostAddresses = most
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
