package planner

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/reach"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// firewallCheckInterval is the interval at which groups are checked for drift.
	firewallCheckInterval = 10 * time.Minute
	// firewallUpdateInterval is the minimum time between updates of a group that are caused by other pools' machines. It batches those updates.
	firewallUpdateInterval = 2 * time.Second
)

// GroupKey identifies a pool's firewall group (such as an AWS security group) in one place, which is a provider and a network.
type GroupKey struct {
	Pool string
	state.Place
}

// Group returns the group that an [EnsureFirewall] is about.
func (a Action) Group() GroupKey {
	return GroupKey{a.Pool, state.Place{Provider: a.Provider, Network: a.Network}}
}

// EnsuredFirewall records a firewall group that this leader has set up.
type EnsuredFirewall struct {
	// Hash identifies the compiled firewall. UID and Generation identify the pool that it was compiled from.
	Hash       string
	UID        string
	Generation uint64
	At         time.Time
	// firewall is the firewall that was set up, or nil.
	firewall *provider.Firewall
	// Previous is the firewall that this leader had set up before, or nil.
	Previous *provider.Firewall
}

// compiledFirewall is the group that a pool should have in one place. firewall and hash are filled on demand.
type compiledFirewall struct {
	state.Place
	firewall *provider.Firewall
	hash     string
}

// Groups is one list of a provider's firewall groups.
type Groups struct {
	// Complete is set if the list has all the provider's groups.
	Complete bool
	Started  time.Time
	// Pools that have a group.
	Pools []string
}

// firewallPace returns the intervals for updating and checking the groups of a provider with the given number of pools. Assuming three
// API calls per pool, updates use at most a tenth of the provider's rate limit, and checks a twentieth. For example, 10 pools at 3600
// calls per hour are updated at most every 5 minutes and checked every 10.
func firewallPace(c provider.Capabilities, pools int) (updateInterval, checkInterval time.Duration) {
	if c.CallsPerHour <= 0 {
		return firewallUpdateInterval, firewallCheckInterval
	}
	cost := time.Duration(3*pools) * time.Hour / time.Duration(c.CallsPerHour)
	return max(firewallUpdateInterval, 10*cost), max(firewallCheckInterval, 20*cost)
}

// planFirewalls plans to create or update the firewall group of each pool in each of its places, and to delete unused groups.
func (p *planner) planFirewalls() {
	groups := map[string]int{}
	for pool := range p.Snapshot.Pools() {
		name := pool.GetMetadata().GetName()
		if p.compiled[name] == nil {
			for _, at := range p.Snapshot.Places(pool) {
				p.compiled[name] = append(p.compiled[name], &compiledFirewall{Place: at})
			}
		}
		for _, c := range p.compiled[name] {
			groups[c.Provider]++
		}
	}
	for pool := range p.Snapshot.Pools() {
		for _, c := range p.compiled[pool.GetMetadata().GetName()] {
			p.planFirewall(pool, c, groups[c.Provider])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.Groups)) {
		for _, pool := range p.Groups[name].Pools {
			if p.Groups[name].Complete && p.groupUnused(name, pool) {
				p.add(Action{Op: DeleteFirewall, Pool: pool, Provider: name})
			}
		}
	}
}

// planFirewall plans to set up one group if it is missing, out of date or due for a drift check. groups is the provider's number of
// groups.
func (p *planner) planFirewall(pool *provisionrv1.Pool, c *compiledFirewall, groups int) {
	listing, network := p.Listings[c.Provider], p.Snapshot.Network(c.Network)
	// Whether the provider has firewall groups at all is known only once it has listed its instances.
	if !listing.Complete || !listing.HasFirewallGroups || pool.GetMetadata().GetDeleted() != nil || !p.networkUsable(network) {
		return
	}
	name, uid, generation := pool.GetMetadata().GetName(), pool.GetMetadata().GetUid(), pool.GetMetadata().GetGeneration()
	if c.firewall == nil {
		c.firewall = new(FirewallOf(p.Snapshot, pool, c.Provider, network))
		c.hash = firewallHash(uid, *c.firewall)
	}
	applied, ok := p.Firewalls[GroupKey{name, c.Place}]
	updateInterval, checkInterval := firewallPace(listing.Capabilities, groups)
	switch {
	case !ok || !applied.isCurrentFor(pool): // The group is missing, or the pool has changed.
	case applied.Hash != c.hash && p.due(applied.At.Add(updateInterval)): // The rules have changed.
	case p.due(applied.At.Add(checkInterval)): // Someone may have edited the group at the provider.
	default:
		return
	}
	p.add(Action{
		Op: EnsureFirewall, Pool: name, Provider: c.Provider, Network: c.Network, Generation: generation, Firewall: c.firewall,
		Ensured: &EnsuredFirewall{Hash: c.hash, UID: uid, Generation: generation, firewall: c.firewall, Previous: applied.firewall},
	})
}

// groupUnused reports whether a pool's group can be deleted: the pool has left the provider, and none of its machines can still appear there.
func (p *planner) groupUnused(providerName, name string) bool {
	listing := p.Listings[providerName]
	if !listing.Complete || OwnsGroup(p.Snapshot, providerName, name) {
		return false
	}
	for m := range p.Snapshot.MachinesOf(name) {
		if m.GetSpec().GetProvider() != providerName {
			if _, listed := listing.Instances[m.GetMetadata().GetName()]; listed {
				return false // The pool's provider shares this account.
			}
			continue
		}
		// Keep the group until the machine has been gone for as long as the provider's lists may lag (SettleWindow).
		if m.GetStatus().GetPhase() != gone || !p.due(m.GetStatus().GetSince().AsTime().Add(listing.Capabilities.SettleWindow)) {
			return false
		}
	}
	return true
}

// OwnsGroup reports whether the pool exists, and has or may get machines in the provider's account.
func OwnsGroup(s *state.Snapshot, providerName, name string) bool {
	pool := s.Pool(name)
	return pool != nil && slices.ContainsFunc(s.Places(pool), func(at state.Place) bool { return s.SameAccount(at.Provider, providerName) })
}

// hasGroup reports whether a machine's place has its pool's current group, or needs none.
func (p *planner) hasGroup(ps *poolState, m *provisionrv1.Machine) bool {
	done, ok := p.Firewalls[GroupKey{ps.name, state.PlaceOf(m)}]
	return !p.Listings[m.GetSpec().GetProvider()].HasFirewallGroups || ok && done.isCurrentFor(ps.pool)
}

// isCurrentFor reports whether a group was compiled from a pool's current generation.
func (e EnsuredFirewall) isCurrentFor(pool *provisionrv1.Pool) bool {
	return e.UID == pool.GetMetadata().GetUid() && e.Generation == pool.GetMetadata().GetGeneration()
}

// FirewallOf returns the firewall group, with its rules and labels, that a pool should have at a provider and in a network.
func FirewallOf(s *state.Snapshot, pool *provisionrv1.Pool, providerName string, network *provisionrv1.Network) provider.Firewall {
	g := reach.GroupOf(s, pool, providerName, network)
	return provider.Firewall{
		ClusterID: s.Cluster().GetId(), ClusterName: s.Cluster().GetName(), Pool: pool.GetMetadata().GetName(), Network: network,
		OtherNetworks: g.Shared, Labels: LabelsOf(s, providerName, pool.GetMetadata()), Kept: g.Kept, Rules: FirewallRules(g.Rules),
	}
}

// FirewallRules converts compiled rules to those that providers take.
func FirewallRules(rules []firewall.Allow) (out []provider.FirewallRule) {
	for _, r := range rules {
		out = append(out, provider.FirewallRule{
			Protocol: string(r.Protocol), First: r.Ports.First, Last: r.Ports.Last, From: r.From, Pool: r.Pool,
		})
	}
	return out
}

// firewallHash identifies a compiled firewall. It includes the uid to distinguish a recreated pool.
func firewallHash(uid string, f provider.Firewall) string {
	h := sha256.New()
	fmt.Fprintln(h, uid, f.Pool, f.Network.GetMetadata().GetName(), f.Network.GetMetadata().GetGeneration(), f.OtherNetworks)
	for _, key := range slices.Sorted(maps.Keys(f.Labels)) {
		fmt.Fprintf(h, "%q=%q\n", key, f.Labels[key])
	}
	for _, r := range f.Rules {
		fmt.Fprintln(h, r.Protocol, r.First, r.Last, r.From, r.Pool)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// LabelsOf returns the labels for an object's cloud resources: the provider's tags, overridden by the object's labels.
func LabelsOf(s *state.Snapshot, providerName string, of *provisionrv1.Metadata) map[string]string {
	labels := maps.Clone(s.Provider(providerName).GetSpec().GetTags())
	if labels == nil {
		return maps.Clone(of.GetLabels())
	}
	maps.Copy(labels, of.GetLabels())
	return labels
}
