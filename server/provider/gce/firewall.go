package gce

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
)

// change lists the firewall rules to insert, patch and remove.
type change struct {
	insert, patch []*compute.Firewall
	remove        []string
}

// EnsureFirewall implements provider.FirewallGroups. A source pool that has no group yet gets its deny rules.
func (p *Provider) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	link := p.networkLink(f.Network)
	home := projectOf(link)
	api, all, err := p.firewalls(ctx, home)
	if err != nil {
		return err
	}
	p.used.Store(home, true)
	c := p.difference(f, all)
	for _, source := range f.Pools()[1:] {
		if len(p.groupOf(source, all)) == 0 {
			c.insert = append(c.insert, p.denials(source, link)...)
		}
	}
	return p.apply(ctx, api, home, c)
}

// PlanFirewall implements provider.FirewallGroups.
func (p *Provider) PlanFirewall(ctx context.Context, f provider.Firewall) ([]string, error) {
	_, all, err := p.firewalls(ctx, projectOf(p.networkLink(f.Network)))
	if err != nil {
		return nil, err
	}
	pools := p.poolsByTag(all)
	for _, pool := range f.Pools() {
		pools[tag(p.cluster, pool)] = pool
	}
	var has []provider.FirewallRule
	for _, x := range p.groupOf(f.Pool, all) {
		has = append(has, rulesOf(x, pools)...)
	}
	var lines []string
	for _, r := range f.Rules {
		if !slices.Contains(has, normal(r)) {
			lines = append(lines, r.String())
		}
	}
	for _, r := range has {
		if !slices.ContainsFunc(f.Rules, func(x provider.FirewallRule) bool { return normal(x) == r }) {
			lines = append(lines, "no longer "+r.String())
		}
	}
	// Report changes that do not alter the allowed traffic, such as missing deny rules.
	if c := p.difference(f, all); len(lines) == 0 {
		for _, x := range slices.Concat(c.insert, c.patch) {
			lines = append(lines, "set firewall rule "+x.Name)
		}
		for _, name := range c.remove {
			lines = append(lines, "delete firewall rule "+name)
		}
	}
	return lines, nil
}

// Firewalls implements provider.FirewallGroups.
func (p *Provider) Firewalls(ctx context.Context) ([]string, error) {
	homes, err := p.homes(ctx)
	if err != nil {
		return nil, err
	}
	var pools []string
	for _, home := range homes {
		_, all, err := p.firewalls(ctx, home)
		if err != nil {
			return nil, err
		}
		for _, x := range all {
			if d, ok := p.described(x); ok {
				pools = append(pools, d.pool)
			}
		}
	}
	slices.Sort(pools)
	return slices.Compact(pools), nil
}

// DeleteFirewall implements provider.FirewallGroups.
func (p *Provider) DeleteFirewall(ctx context.Context, pool string) error {
	homes, err := p.homes(ctx)
	if err != nil {
		return err
	}
	for _, home := range homes {
		if err := p.deleteIn(ctx, home, pool); err != nil {
			return err
		}
	}
	return nil
}

// deleteIn deletes a pool's rules in one project. It checks that no instance uses them, because the API does not.
func (p *Provider) deleteIn(ctx context.Context, home, pool string) error {
	api, all, err := p.firewalls(ctx, home)
	if err != nil {
		return err
	}
	var c change
	own := p.groupOf(pool, all)
	for _, x := range all {
		d, ours := p.described(x)
		// Rules that users added for the tag are deleted too, except in a shared network's host project.
		if slices.Contains(own, x) && (ours || home == p.project) || ours && d.from == poolSource+pool {
			c.remove = append(c.remove, x.Name)
		}
	}
	if len(own) == 0 {
		return p.apply(ctx, api, home, c)
	}
	for i, err := range p.instances(ctx, api, "(labels."+clusterLabel+"="+p.cluster+") (labels."+poolLabel+"="+labelValue(pool)+")") {
		if err != nil {
			return err
		}
		if i.Labels[poolLabel] == labelValue(pool) {
			return provider.Errorf(provider.Unknown, "gce: the firewall group of pool %s is used by instance %s", pool, i.Name)
		}
	}
	return p.apply(ctx, api, home, c)
}

// homes returns the projects that may hold this provider's rules: its own, and the host project of a shared network
// (https://cloud.google.com/vpc/docs/shared-vpc). Without permission to look it up, only host projects already used are included.
func (p *Provider) homes(ctx context.Context) ([]string, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	host, err := provider.Cached(ctx, &p.cache, "host project", cacheTTL, func() (string, error) {
		found, err := api.Projects.GetXpnHost(p.project).Context(ctx).Do()
		if p.lacks(ctx, err, "host projects of shared networks are not asked for") {
			return "", nil
		}
		if err = p.failed("look for the host project", err); provider.KindOf(err) == provider.Unauthorized {
			return "", nil
		}
		if err != nil {
			return "", err
		}
		return found.Name, nil
	})
	if err != nil {
		return nil, err
	}
	homes := []string{p.project}
	add := func(home string) {
		if home != "" && !slices.Contains(homes, home) {
			homes = append(homes, home)
		}
	}
	add(host)
	p.used.Range(func(home, _ any) bool {
		name, _ := home.(string)
		add(name)
		return true
	})
	return homes, nil
}

// firewalls returns the client and all firewall rules of a project, which are few enough to list unfiltered.
func (p *Provider) firewalls(ctx context.Context, home string) (*compute.Service, []*compute.Firewall, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, nil, err
	}
	var incomplete error
	all, err := collect(ctx, api.Firewalls.List(home).MaxResults(listPage).Pages, func(page *compute.FirewallList) []*compute.Firewall {
		if page.Warning != nil && incomplete == nil {
			incomplete = p.complete("firewall rules", nil, page.Warning.Code)
		}
		return page.Items
	})
	return api, all, inconclusive(p.shared(home, p.failed("list firewall rules", cmp.Or(err, incomplete))))
}

// shared explains the permissions that a shared network requires in its host project.
func (p *Provider) shared(home string, err error) error {
	if home == p.project || provider.KindOf(err) != provider.Unauthorized {
		return err
	}
	return provider.Errorf(provider.Unauthorized, "%w; the firewall rules of a shared network belong to its project: grant the role Compute Security Admin in %s as well", err, home)
}

// groupOf returns the rules that target a pool's tag and nothing else.
func (p *Provider) groupOf(pool string, all []*compute.Firewall) []*compute.Firewall {
	var group []*compute.Firewall
	for _, x := range all {
		if len(x.TargetTags) == 1 && x.TargetTags[0] == tag(p.cluster, pool) && x.Direction != "EGRESS" {
			group = append(group, x)
		}
	}
	return group
}

// difference returns the changes that make a group match f.
func (p *Provider) difference(f provider.Firewall, all []*compute.Firewall) change {
	var c change
	has := map[string]*compute.Firewall{}
	for _, x := range p.groupOf(f.Pool, all) {
		has[x.Name] = x
	}
	for _, wanted := range p.wanted(f) {
		switch x := has[wanted.Name]; {
		case x == nil:
			c.insert = append(c.insert, wanted)
		case !same(x, wanted):
			c.patch = append(c.patch, wanted)
		}
		delete(has, wanted.Name)
	}
	c.remove = slices.Sorted(maps.Keys(has))
	return c
}

// apply asks for all changes, then waits for all of them.
func (p *Provider) apply(ctx context.Context, api *compute.Service, home string, c change) error {
	type asked struct {
		verb   string
		o      *compute.Operation
		wanted *compute.Firewall
	}
	var at []asked
	var failed []error
	ask := func(verb, name string, wanted *compute.Firewall, o *compute.Operation, err error) {
		verb += " firewall rule " + name
		switch {
		case err == nil:
			at = append(at, asked{verb, o, wanted})
		case conflict(err) && wanted != nil:
			failed = append(failed, p.takeOver(ctx, api, home, wanted))
		case absent(err, name) && wanted == nil:
		default:
			failed = append(failed, provider.InvalidIfMissing(p.shared(home, p.failed(verb, err))))
		}
	}
	for _, x := range c.insert {
		o, err := api.Firewalls.Insert(home, x).Context(ctx).Do()
		ask("insert", x.Name, x, o, err)
	}
	for _, x := range c.patch {
		o, err := p.patch(ctx, api, home, x)
		ask("patch", x.Name, x, o, err)
	}
	for _, name := range c.remove {
		o, err := api.Firewalls.Delete(home, name).Context(ctx).Do()
		ask("delete", name, nil, o, err)
	}
	for _, a := range at {
		o, err := p.done(ctx, api, a.verb, "", a.o)
		switch {
		case err != nil:
			failed = append(failed, err)
		case alreadyExists(o) && a.wanted != nil:
			failed = append(failed, p.takeOver(ctx, api, home, a.wanted))
		default:
			failed = append(failed, provider.InvalidIfMissing(opFailed(a.verb, o)))
		}
	}
	return worst(failed)
}

// patch updates a rule, or recreates it if the server cannot patch. Empty sources are sent explicitly, because a patch keeps
// omitted fields.
func (p *Provider) patch(ctx context.Context, api *compute.Service, home string, wanted *compute.Firewall) (*compute.Operation, error) {
	forced := *wanted
	forced.ForceSendFields = []string{"Disabled", "SourceRanges", "SourceTags"}
	o, err := api.Firewalls.Patch(home, wanted.Name, &forced).Context(ctx).Do()
	if !p.lacks(ctx, err, "firewall rules that change are deleted and created again") {
		return o, err
	}
	verb := "delete firewall rule " + wanted.Name
	o, err = api.Firewalls.Delete(home, wanted.Name).Context(ctx).Do()
	if err == nil {
		err = p.finish(ctx, api, verb, "", o)
	}
	if err != nil && !absent(err, wanted.Name) {
		return nil, p.failed(verb, err)
	}
	return api.Firewalls.Insert(home, wanted).Context(ctx).Do()
}

// takeOver updates a rule that already exists although the list did not show it.
func (p *Provider) takeOver(ctx context.Context, api *compute.Service, home string, wanted *compute.Firewall) error {
	verb := "patch firewall rule " + wanted.Name
	x, err := api.Firewalls.Get(home, wanted.Name).Context(ctx).Do()
	if err != nil {
		return inconclusive(p.failed(verb, err))
	}
	if same(x, wanted) {
		return nil
	}
	if len(x.TargetTags) != 1 || x.TargetTags[0] != wanted.TargetTags[0] {
		return provider.Errorf(provider.Invalid, "gce: a firewall rule %s that is not ours exists", wanted.Name)
	}
	o, err := p.patch(ctx, api, home, wanted)
	if err != nil {
		return provider.InvalidIfMissing(p.failed(verb, err))
	}
	return provider.InvalidIfMissing(p.finish(ctx, api, verb, "", o))
}

// worst joins errors. The kind is Unknown if any of them is, otherwise that of the first.
func worst(all []error) error {
	all = slices.DeleteFunc(all, func(err error) bool { return err == nil })
	switch len(all) {
	case 0:
		return nil
	case 1:
		return all[0]
	}
	first := all[0]
	for _, err := range all {
		if provider.KindOf(err) == provider.Unknown {
			first = err
		}
	}
	texts := namesOf(all, error.Error)
	slices.Sort(texts)
	return &provider.Error{Kind: provider.KindOf(first), Message: strings.Join(slices.Compact(texts), "; "), After: provider.AfterOf(first), Err: errors.Join(all...)}
}
