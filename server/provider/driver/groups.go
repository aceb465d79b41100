package driver

import (
	"context"
	"log/slog"
	"slices"

	"github.com/provisionr/provisionr/server/provider"
)

// Rule is a rule in a cloud's terms, with one source. Two are equal if the cloud takes them for duplicates.
type Rule[R any] interface {
	comparable
	// Source returns the ID of the group that the rule admits, or "".
	Source() string
	// Overlaps reports whether some packet may match both rules.
	Overlaps(R) bool
	// Text returns the rule as a plan writes it. pools has the pools by the IDs of their groups.
	Text(pools map[string]string) string
}

// GroupRule is a rule in a group. Handle is what the provider needs to remove it, and is empty for a new rule.
type GroupRule[R comparable] struct {
	Rule   R
	Handle string
}

// Group is a firewall group of the cluster.
type Group[R comparable] struct {
	ID, Pool string
	// Network is empty if groups serve all networks.
	Network string
	// Overflow marks a group for the rules that its pool's first has no room for. No rule names it.
	Overflow bool
	Rules    []GroupRule[R]
}

// GroupAPI is a cloud whose groups have separate rules, which name other groups by ID. A value serves one operation.
type GroupAPI[R comparable] interface {
	// Network returns the ID of the network that Create and Write then work in.
	Network(ctx context.Context, f provider.Firewall) (string, error)
	// List returns the cluster's groups in all networks. Of a pool's duplicates, the first counts.
	List(ctx context.Context) ([]Group[R], error)
	// Create makes a pool's group, or returns the one that List has missed.
	Create(ctx context.Context, pool string, labels map[string]string) (Group[R], error)
	// Pack translates rules. ids has the groups of the pools that they name.
	Pack(rules []provider.FirewallRule, ids map[string]string) ([]R, error)
	// Write gives a group its labels and applies the change, which may be empty.
	Write(ctx context.Context, f provider.Firewall, id string, change *RuleChange[GroupRule[R]]) error
	// Remove removes rules of any groups, unless they are gone.
	Remove(ctx context.Context, rules []GroupRule[R]) error
	// Users counts the network interfaces in a group.
	Users(ctx context.Context, id string) (int, error)
	// Delete deletes a group. It may return NotFound.
	Delete(ctx context.Context, id string) error
}

// Groups implements [provider.FirewallGroups].
type Groups[R Rule[R]] struct {
	// Open begins an operation. Required.
	Open func(context.Context) (GroupAPI[R], error)
	// Initial are the rules that the cloud gives a new group.
	Initial []R
	// Limits returns a plan's notes on the number of rules, or refuses it. Optional.
	Limits func([]provider.FirewallRule) ([]string, error)
	// Serial allows one change at a time, so that two do not create the same group.
	Serial bool
	// Log is required if groups belong to a network.
	Log *slog.Logger

	locks provider.Locks
}

func (g *Groups[R]) lock(ctx context.Context) (unlock func(), err error) {
	if !g.Serial {
		return func() {}, nil
	}
	return g.locks.Lock(ctx, "")
}

// groupList is the groups that an operation knows of.
type groupList[R Rule[R]] struct {
	api GroupAPI[R]
	all []Group[R]
}

func (g *Groups[R]) list(ctx context.Context) (l groupList[R], err error) {
	if l.api, err = g.Open(ctx); err == nil {
		l.all, err = l.api.List(ctx)
	}
	return l, err
}

// groupChange is the step from a pool's group to a firewall.
type groupChange[R comparable] struct {
	RuleChange[GroupRule[R]]
	// ids has the group of each pool in the firewall's network.
	ids map[string]string
	// elsewhere are the pool's groups in other networks.
	elsewhere []Group[R]
}

// compare returns the step to a firewall. It calls create for each group that the firewall needs and its network lacks.
func (l groupList[R]) compare(
	ctx context.Context, f provider.Firewall, create func(pool string) (Group[R], error),
) (c groupChange[R], err error) {
	network, err := l.api.Network(ctx, f)
	if err != nil {
		return c, err
	}
	c.ids = map[string]string{}
	rules := map[string][]GroupRule[R]{}
	for _, group := range l.all {
		switch {
		case group.Network != network:
			if group.Pool == f.Pool {
				c.elsewhere = append(c.elsewhere, group)
			}
		case group.Overflow:
			rules[group.Pool] = append(rules[group.Pool], group.Rules...)
		case c.ids[group.Pool] == "":
			c.ids[group.Pool], rules[group.Pool] = group.ID, slices.Concat(group.Rules, rules[group.Pool])
		}
	}
	for _, pool := range f.Pools() {
		if c.ids[pool] != "" {
			continue
		}
		group, err := create(pool)
		if err != nil {
			return c, err
		}
		c.ids[pool], rules[pool] = group.ID, slices.Concat(group.Rules, rules[pool])
	}
	wanted, err := l.api.Pack(f.Rules, c.ids)
	c.Add, c.Remove = Difference(rules[f.Pool], GroupRules(wanted, ""), func(r GroupRule[R]) R { return r.Rule })
	c.Overlap = func(a, b GroupRule[R]) bool { return a.Rule.Overlaps(b.Rule) }
	return c, err
}

// GroupRules gives all rules the same handle.
func GroupRules[R comparable](rules []R, handle string) (all []GroupRule[R]) {
	for _, r := range rules {
		all = append(all, GroupRule[R]{r, handle})
	}
	return all
}

// EnsureFirewall implements provider.FirewallGroups.
func (g *Groups[R]) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	unlock, err := g.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	l, err := g.list(ctx)
	if err != nil {
		return err
	}
	c, err := l.compare(ctx, f, func(pool string) (Group[R], error) {
		if pool != f.Pool {
			return l.api.Create(ctx, pool, nil) // That pool's own call sets its labels.
		}
		return l.api.Create(ctx, pool, f.Labels)
	})
	if err != nil {
		return err
	}
	if err := l.api.Write(ctx, f, c.ids[f.Pool], &c.RuleChange); err != nil || f.OtherNetworks {
		return err
	}
	for _, group := range c.elsewhere {
		// This must not hold up launches. The next call tries again.
		if err := l.delete(ctx, group); err != nil {
			g.Log.WarnContext(ctx, "cannot delete a firewall group in a former network", "pool", f.Pool, "error", err)
		}
	}
	return nil
}

// PlanFirewall implements provider.FirewallGroups.
func (g *Groups[R]) PlanFirewall(ctx context.Context, f provider.Firewall) (plan provider.FirewallPlan, err error) {
	l, err := g.list(ctx)
	if err == nil && g.Limits != nil {
		plan.Notes, err = g.Limits(f.Rules)
	}
	if err != nil {
		return plan, err
	}
	c, err := l.compare(ctx, f, func(pool string) (Group[R], error) {
		plan.Notes = append(plan.Notes, "create the group of pool "+pool)
		return Group[R]{ID: "new/" + pool, Rules: GroupRules(g.Initial, "")}, nil
	})
	if err != nil {
		return plan, err
	}
	pools := map[string]string{}
	for pool, id := range c.ids {
		pools[id] = pool
	}
	texts := func(rules []GroupRule[R]) (all []string) {
		for _, r := range rules {
			all = append(all, r.Rule.Text(pools))
		}
		return all
	}
	// Rules that differ may read the same, so the two lists must not cancel out.
	plan.Add, plan.Remove = PlanRules(nil, texts(c.Add)).Add, PlanRules(texts(c.Remove), nil).Remove
	return plan, nil
}

// Firewalls implements provider.FirewallGroups.
func (g *Groups[R]) Firewalls(ctx context.Context) (pools []string, _ error) {
	l, err := g.list(ctx)
	for _, group := range l.all {
		pools = append(pools, group.Pool)
	}
	slices.Sort(pools)
	return slices.Compact(pools), err
}

// DeleteFirewall implements provider.FirewallGroups.
func (g *Groups[R]) DeleteFirewall(ctx context.Context, pool string) error {
	unlock, err := g.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	l, err := g.list(ctx)
	for _, group := range l.all {
		if err == nil && group.Pool == pool {
			err = l.delete(ctx, group)
		}
	}
	return err
}

// delete deletes a group after the rules that name it. It looks for users first, so that those rules stay if the group does.
func (l groupList[R]) delete(ctx context.Context, group Group[R]) error {
	switch users, err := l.api.Users(ctx, group.ID); {
	case err != nil:
		return err
	case users > 0:
		return provider.Errorf(provider.Unknown, "group %s of pool %s is still used by %d network interfaces", group.ID, group.Pool, users)
	}
	var naming []GroupRule[R]
	for _, other := range l.all {
		for _, r := range other.Rules {
			if r.Rule.Source() == group.ID && other.ID != group.ID {
				naming = append(naming, r)
			}
		}
	}
	if err := l.api.Remove(ctx, naming); err != nil {
		return err
	}
	if err := l.api.Delete(ctx, group.ID); provider.KindOf(err) != provider.NotFound {
		return err
	}
	return nil
}
