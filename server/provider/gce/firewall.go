package gce

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// change lists the firewall rules to insert, patch and remove.
type change struct{ insert, patch, remove []*compute.Firewall }

// EnsureFirewall implements provider.FirewallGroups. A source pool that has no group yet gets its deny rules.
func (p *Provider) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	project := projectOf(p.networkLink(f.Network))
	cloud, all, err := p.firewalls(ctx, project)
	if err != nil {
		return err
	}
	p.used.Store(project, true)
	all, elsewhere := p.splitByNetwork(f, all)
	d := p.difference(f, all)
	d.insert = append(d.insert, p.sourceDenials(f, all)...)
	if err := cloud.apply(ctx, project, change{patch: d.widen}); err != nil {
		return err
	}
	insert := func(rules []*compute.Firewall) ([]*compute.Firewall, error) {
		return cloud.attempt(ctx, project, change{insert: rules})
	}
	remove := func(rules []*compute.Firewall) error { return cloud.apply(ctx, project, change{remove: rules}) }
	c := driver.RuleChange[*compute.Firewall]{Add: d.insert, Remove: d.remove, Overlap: overlap, Batched: true}
	refused := c.AddAll(insert, remove)
	if refused != nil && provider.KindOf(refused) != provider.QuotaExceeded {
		return refused
	}
	if refused != nil {
		// Close what is no longer wanted, but nothing whose replacement is missing.
		standsIn := func(x *compute.Firewall) bool { return c.StandsIn(d.was[x.Name]) }
		d.patch, d.narrow, c.Remove = slices.DeleteFunc(d.patch, standsIn), slices.DeleteFunc(d.narrow, standsIn), nil
	}
	if err = cloud.apply(ctx, project, change{patch: d.patch}); err == nil {
		err = cloud.apply(ctx, project, change{patch: d.narrow, remove: c.Remove})
	}
	if refused == nil && err == nil && !f.OtherNetworks {
		cloud.leaveNetworks(ctx, project, f.Pool, elsewhere)
	}
	return joinErrors(refused, err)
}

// splitByNetwork separates the rules of a firewall's network from the others.
func (p *Provider) splitByNetwork(f provider.Firewall, all []*compute.Firewall) (here, elsewhere []*compute.Firewall) {
	// The API may spell the network in another way than the manifest, but the rules that deny are named after the manifest's.
	network := p.networkLink(f.Network)
	own := p.denials(f.Pool, network)[0].Name
	if i := slices.IndexFunc(all, func(x *compute.Firewall) bool { return x.Name == own }); i >= 0 {
		network = path(all[i].Network)
	}
	for _, x := range all {
		if path(x.Network) == network {
			here = append(here, x)
		} else {
			elsewhere = append(elsewhere, x)
		}
	}
	return here, elsewhere
}

// leaveNetworks deletes a pool's rules in the networks that it has left: among elsewhere, and in other projects than that of its network.
// A failure is left to the next call.
func (p connected) leaveNetworks(ctx context.Context, project, pool string, elsewhere []*compute.Firewall) {
	for key := range p.used.Range {
		other, _ := key.(string)
		rules, err := elsewhere, error(nil)
		if other != project {
			_, rules, err = p.firewalls(ctx, other)
		}
		var c change
		for _, x := range rules {
			if d, ours := p.parseDescription(x); ours && d.pool == pool {
				c.remove = append(c.remove, x)
			}
		}
		if err = cmp.Or(err, p.apply(ctx, other, c)); err != nil {
			p.log.WarnContext(ctx, "cannot delete firewall rules in a former network", "pool", pool, "error", err)
		}
	}
}

// sourceDenials returns the deny rules of the source pools that have no group yet.
func (p *Provider) sourceDenials(f provider.Firewall, all []*compute.Firewall) (missing []*compute.Firewall) {
	for _, source := range f.Pools()[1:] {
		if len(p.groupOf(source, all)) == 0 {
			missing = append(missing, p.denials(source, p.networkLink(f.Network))...)
		}
	}
	return missing
}

// PlanFirewall implements provider.FirewallGroups.
func (p *Provider) PlanFirewall(ctx context.Context, f provider.Firewall) (plan provider.FirewallPlan, err error) {
	project := projectOf(p.networkLink(f.Network))
	cloud, all, err := p.firewalls(ctx, project)
	if err != nil {
		return plan, err
	}
	all, _ = p.splitByNetwork(f, all)
	pools := p.poolsByTag(all)
	for _, pool := range f.Pools() {
		pools[tag(p.cluster, pool)] = pool
	}
	var has []string
	for _, x := range p.groupOf(f.Pool, all) {
		has = append(has, namesOf(rulesOf(x, pools), provider.FirewallRule.String)...)
	}
	plan = driver.PlanRules(has, namesOf(f.Rules, func(r provider.FirewallRule) string { return normal(r).String() }))
	// Changes to rules that allow nothing, such as deny rules, are named. So are all others if the allowed traffic stays the same, except
	// that ranges come to share a rule, which is nobody's doing.
	d, byName := p.difference(f, all), !plan.Differs()
	for _, x := range d.remove {
		if byName && !p.intactRanges(x) || len(rulesOf(x, pools)) == 0 {
			plan.Remove = append(plan.Remove, "firewall rule "+x.Name)
		}
	}
	if byName {
		for _, x := range slices.Concat(d.insert, d.patch) {
			plan.Add = append(plan.Add, "firewall rule "+x.Name)
		}
	}
	return plan, cloud.roomForRules(ctx, project, len(d.insert)+len(p.sourceDenials(f, all))-len(d.remove))
}

// Firewalls implements provider.FirewallGroups.
func (p *Provider) Firewalls(ctx context.Context) ([]string, error) {
	projects, err := p.firewallProjects(ctx)
	if err != nil {
		return nil, err
	}
	var pools []string
	for _, project := range projects {
		_, all, err := p.firewalls(ctx, project)
		if err != nil {
			return nil, err
		}
		for _, x := range all {
			if d, ok := p.parseDescription(x); ok {
				pools = append(pools, d.pool)
			}
		}
	}
	slices.Sort(pools)
	return slices.Compact(pools), nil
}

// DeleteFirewall implements provider.FirewallGroups.
func (p *Provider) DeleteFirewall(ctx context.Context, pool string) error {
	projects, err := p.firewallProjects(ctx)
	if err != nil {
		return err
	}
	for _, project := range projects {
		if err := p.deleteIn(ctx, project, pool); err != nil {
			return err
		}
	}
	return nil
}

// deleteIn deletes a pool's rules in one project. It checks that no instance uses them, because the API does not.
func (p *Provider) deleteIn(ctx context.Context, project, pool string) error {
	cloud, all, err := p.firewalls(ctx, project)
	if err != nil {
		return err
	}
	var c change
	own := p.groupOf(pool, all)
	for _, x := range all {
		d, ours := p.parseDescription(x)
		// Rules that users added for the tag are deleted too, except in a shared network's host project.
		if slices.Contains(own, x) && (ours || project == p.project) || ours && d.from == poolSource+pool {
			c.remove = append(c.remove, x)
		}
	}
	if len(own) == 0 {
		return cloud.apply(ctx, project, c)
	}
	switch users, err := cloud.machinesOf(ctx, pool); {
	case err != nil:
		return err
	case users > 0:
		return provider.Errorf(provider.Unknown, "gce: the firewall group of pool %s is used by %d instances", pool, users)
	}
	return cloud.apply(ctx, project, c)
}

// firewallProjects returns the projects that may hold this provider's rules: its own, and the host project of a shared network
// (https://cloud.google.com/vpc/docs/shared-vpc). Without permission to look it up, only host projects already used are included.
func (p *Provider) firewallProjects(ctx context.Context) ([]string, error) {
	cloud, err := p.open(ctx)
	if err != nil {
		return nil, err
	}
	host, err := provider.Cached(ctx, &p.cache, "host project", cacheTTL, func() (string, error) {
		found, err := cloud.api.Projects.GetXpnHost(p.project).Context(ctx).Do()
		if p.unimplemented(ctx, err, "host projects of shared networks are not asked for") {
			return "", nil
		}
		if err = p.classify("look for the host project", err); provider.KindOf(err) == provider.Unauthorized {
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
	projects := []string{p.project}
	if host != "" && host != p.project {
		projects = append(projects, host)
	}
	for key := range p.used.Range {
		if project, _ := key.(string); project != "" && !slices.Contains(projects, project) {
			projects = append(projects, project)
		}
	}
	return projects, nil
}

// firewalls returns the client and all firewall rules of a project, which are few enough to list unfiltered.
func (p *Provider) firewalls(ctx context.Context, project string) (connected, []*compute.Firewall, error) {
	cloud, err := p.open(ctx)
	if err != nil {
		return cloud, nil, err
	}
	var incomplete error
	all, err := collect(ctx, cloud.api.Firewalls.List(project).MaxResults(listPage).Pages, func(page *compute.FirewallList) []*compute.Firewall {
		if page.Warning != nil && incomplete == nil {
			incomplete = p.checkComplete("firewall rules", nil, page.Warning.Code)
		}
		return page.Items
	})
	return cloud, all, inconclusive(p.explainSharedNetwork(project, p.classify("list firewall rules", cmp.Or(err, incomplete))))
}

// explainSharedNetwork explains the permissions that a shared network requires in its host project.
func (p *Provider) explainSharedNetwork(project string, err error) error {
	if project == p.project || provider.KindOf(err) != provider.Unauthorized {
		return err
	}
	return provider.Errorf(provider.Unauthorized, "%w; the firewall rules of a shared network belong to its project: grant the role Compute Security Admin in %s as well", err, project)
}

// groupOf returns the rules that target a pool's tag and nothing else. Networks are global, so the providers of other regions may
// have rules for the same tag, which are left out.
func (p *Provider) groupOf(pool string, all []*compute.Firewall) []*compute.Firewall {
	var group []*compute.Firewall
	for _, x := range all {
		if len(x.TargetTags) == 1 && x.TargetTags[0] == tag(p.cluster, pool) && x.Direction != "EGRESS" && !p.ofOtherRegion(x) {
			group = append(group, x)
		}
	}
	return group
}

// apply asks for all changes, then waits for all of them.
func (p connected) apply(ctx context.Context, project string, c change) error {
	_, err := p.attempt(ctx, project, c)
	return err
}

// attempt is apply, and also returns the rules that it could not insert or patch.
func (p connected) attempt(ctx context.Context, project string, c change) (rest []*compute.Firewall, _ error) {
	type asked struct {
		verb   string
		o      *compute.Operation
		wanted *compute.Firewall
	}
	var at []asked
	var failed []error
	ended := func(wanted *compute.Firewall, err error) {
		if failed = append(failed, err); err != nil && wanted != nil {
			rest = append(rest, wanted)
		}
	}
	ask := func(verb, name string, wanted *compute.Firewall, o *compute.Operation, err error) {
		verb += " firewall rule " + name
		switch {
		case err == nil:
			at = append(at, asked{verb, o, wanted})
		case conflict(err) && wanted != nil:
			ended(wanted, p.takeOver(ctx, project, wanted))
		case absent(err, name) && wanted == nil:
		default:
			ended(wanted, provider.InvalidIfMissing(p.explainSharedNetwork(project, p.classify(verb, err))))
		}
	}
	for _, x := range c.insert {
		o, err := p.api.Firewalls.Insert(project, x).Context(ctx).Do()
		ask("insert", x.Name, x, o, err)
	}
	for _, x := range c.patch {
		o, err := p.patch(ctx, project, x)
		ask("patch", x.Name, x, o, err)
	}
	for _, x := range c.remove {
		o, err := p.api.Firewalls.Delete(project, x.Name).Context(ctx).Do()
		ask("delete", x.Name, nil, o, err)
	}
	for _, a := range at {
		o, err := p.awaitOperation(ctx, a.verb, "", a.o)
		switch {
		case err != nil:
			ended(a.wanted, err)
		case alreadyExists(o) && a.wanted != nil:
			ended(a.wanted, p.takeOver(ctx, project, a.wanted))
		default:
			ended(a.wanted, provider.InvalidIfMissing(operationError(a.verb, o)))
		}
	}
	return rest, joinErrors(failed...)
}

// patch updates a rule, or recreates it if the server cannot patch. Empty sources are sent explicitly, because a patch keeps
// omitted fields.
func (p connected) patch(ctx context.Context, project string, wanted *compute.Firewall) (*compute.Operation, error) {
	forced := *wanted
	forced.ForceSendFields = []string{"Disabled", "SourceRanges", "SourceTags"}
	o, err := p.api.Firewalls.Patch(project, wanted.Name, &forced).Context(ctx).Do()
	if !p.unimplemented(ctx, err, "firewall rules that change are deleted and created again") {
		return o, err
	}
	verb := "delete firewall rule " + wanted.Name
	o, err = p.api.Firewalls.Delete(project, wanted.Name).Context(ctx).Do()
	if failed := p.finish(ctx, verb, "", o, err); failed != nil && !absent(err, wanted.Name) {
		return nil, failed
	}
	return p.api.Firewalls.Insert(project, wanted).Context(ctx).Do()
}

// takeOver updates a rule that already exists although the list did not show it.
func (p connected) takeOver(ctx context.Context, project string, wanted *compute.Firewall) error {
	verb := "patch firewall rule " + wanted.Name
	x, err := p.api.Firewalls.Get(project, wanted.Name).Context(ctx).Do()
	if err != nil {
		return inconclusive(p.classify(verb, err))
	}
	if same(x, wanted) {
		return nil
	}
	if len(x.TargetTags) != 1 || x.TargetTags[0] != wanted.TargetTags[0] {
		return provider.Errorf(provider.Invalid, "gce: a firewall rule %s that is not ours exists", wanted.Name)
	}
	o, err := p.patch(ctx, project, wanted)
	return provider.InvalidIfMissing(p.finish(ctx, verb, "", o, err))
}

// joinErrors joins errors. The kind is Unknown if any of them is, otherwise that of the first.
func joinErrors(all ...error) error {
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
