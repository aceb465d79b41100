package azure

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v8"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// filter returns a pool's network security group, or nil.
func (p *Provider) filter(ctx context.Context, pool string) (*armnetwork.SecurityGroup, error) {
	got, err := p.filters.Get(ctx, p.group, p.prefix()+pool, nil)
	if err := p.claim("network security group "+p.prefix()+pool, "", got.Location, got.Tags, err); err != nil || got.ID == nil {
		return nil, err
	}
	return &got.SecurityGroup, nil
}

// groupsOf returns the IDs of both groups of a pool in a virtual network, or none before its firewall exists.
func (p *Provider) groupsOf(ctx context.Context, pool, network string) ([]string, error) {
	if filter, err := p.filter(ctx, pool); filter == nil {
		return nil, err
	}
	source, _, err := p.sourceIn(ctx, pool, network)
	return []string{p.idOf(filterType, p.prefix()+pool), p.idOf(sourceType, source)}, err
}

// groupTags returns the tags of a pool's groups.
func (p *Provider) groupTags(pool string, labels map[string]string) map[string]*string {
	tags := map[string]string{}
	maps.Copy(tags, labels)
	delete(tags, provider.TagMachine)
	tags[provider.TagCluster], tags[provider.TagPool] = p.cluster, pool
	return tagsOf(tags)
}

// tagged reports whether a resource has the wanted tags. It may have more, which Azure Policy would only add again.
func tagged(has, wanted map[string]*string) bool {
	for key, value := range wanted {
		if tag(has, key) != *value {
			return false
		}
	}
	return true
}

// EnsureFirewall implements provider.FirewallGroups. It replaces all rules in one call, so no packet meets a mixture of old and new.
func (p *Provider) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	if _, err := p.securityRules(f, nil); err != nil {
		return err
	}
	network, err := p.network(ctx, f.Network.GetSpec().GetId())
	if err != nil {
		return err
	}
	sources := map[string]string{}
	for _, pool := range f.Pools() {
		if sources[pool], err = p.ensureSource(ctx, pool, val(network.ID), f); err != nil {
			return err
		}
	}
	rules, _ := p.securityRules(f, sources) // It has succeeded above.
	tags := p.groupTags(f.Pool, f.Labels)
	err = p.editFilter(ctx, f.Pool, func(old *armnetwork.SecurityGroup) *armnetwork.SecurityGroup {
		ready := val(val(val(old).Properties).ProvisioningState) == armnetwork.ProvisioningStateSucceeded
		sameRules := !p.difference(rulesOf(old), rules).Differs() && maps.Equal(sourcesOf(rulesOf(old)), sourcesOf(rules))
		if ready && sameRules && tagged(old.Tags, tags) {
			return nil
		}
		return &armnetwork.SecurityGroup{Tags: tags, Properties: &armnetwork.SecurityGroupPropertiesFormat{SecurityRules: rules}}
	})
	if err == nil && !f.OtherNetworks {
		// A group of a former network costs nothing, and must not hold up launches. The next call tries again.
		_ = p.deleteSources(ctx, f.Pool, sources[f.Pool])
	}
	return err
}

// editFilter replaces a pool's network security group with what edit returns, unless that is nil. edit gets nil if there is none.
func (p *Provider) editFilter(ctx context.Context, pool string, edit func(old *armnetwork.SecurityGroup) *armnetwork.SecurityGroup) error {
	unlock, err := p.editing.Lock(ctx, pool)
	if err != nil {
		return err
	}
	defer unlock()
	old, err := p.filter(ctx, pool)
	if err != nil {
		return err
	}
	group := edit(old)
	if group == nil {
		return nil
	}
	group.Location = &p.region
	poller, err := p.filters.BeginCreateOrUpdate(ctx, p.group, p.prefix()+pool, *group, nil)
	_, err = finish(ctx, "write network security group "+p.prefix()+pool, poller, err)
	return err
}

func rulesOf(g *armnetwork.SecurityGroup) []*armnetwork.SecurityRule {
	return val(val(g).Properties).SecurityRules
}

// difference returns the step from one list of rules to another.
func (p *Provider) difference(old, wanted []*armnetwork.SecurityRule) provider.FirewallPlan {
	texts := func(rules []*armnetwork.SecurityRule) (all []string) {
		for _, r := range vals(rules) {
			all = append(all, p.ruleText(val(r.Properties)))
		}
		return all
	}
	return driver.PlanRules(texts(old), texts(wanted))
}

// PlanFirewall implements provider.FirewallGroups.
func (p *Provider) PlanFirewall(ctx context.Context, f provider.Firewall) (provider.FirewallPlan, error) {
	rules, err := p.securityRules(f, nil)
	if err != nil {
		return provider.FirewallPlan{}, err
	}
	old, err := p.filter(ctx, f.Pool)
	if err != nil {
		return provider.FirewallPlan{}, err
	}
	if old != nil {
		return p.difference(rulesOf(old), rules), nil
	}
	return provider.FirewallPlan{
		Add: slices.Sorted(maps.Keys(f.Texts())), Notes: []string{"network security group " + p.prefix() + f.Pool + " is created"},
	}, nil
}

// listFilters returns the cluster's network security groups by pool.
func (p *Provider) listFilters(ctx context.Context) (map[string]*armnetwork.SecurityGroup, error) {
	all, err := collect(ctx, "network security groups", p.filters.NewListPager(p.group, nil),
		func(r armnetwork.SecurityGroupsClientListResponse) []*armnetwork.SecurityGroup { return r.Value })
	filters := map[string]*armnetwork.SecurityGroup{}
	for _, g := range all {
		if pool, ok := strings.CutPrefix(strings.ToLower(val(g.Name)), p.prefix()); ok && p.owns(g.Location, g.Tags) {
			filters[pool] = &g
		}
	}
	return filters, err
}

// Firewalls implements provider.FirewallGroups. Either of a pool's two groups counts.
func (p *Provider) Firewalls(ctx context.Context) ([]string, error) {
	filters, err := p.listFilters(ctx)
	if err != nil {
		return nil, err
	}
	sources, err := p.listSources(ctx)
	if err != nil {
		return nil, err
	}
	for pool := range sources {
		filters[pool] = nil
	}
	return slices.Sorted(maps.Keys(filters)), nil
}

// DeleteFirewall implements provider.FirewallGroups. Azure refuses to delete a group that an interface uses, so nothing else is touched
// until the network security group is gone.
func (p *Provider) DeleteFirewall(ctx context.Context, pool string) error {
	name := p.prefix() + pool
	filter, err := p.filter(ctx, pool)
	if filter != nil {
		poller, failed := p.filters.BeginDelete(ctx, p.group, name, nil)
		err = deleted(ctx, "network security group "+name, poller, failed)
	}
	if err != nil {
		return err
	}
	return p.deleteSources(ctx, pool, "")
}
