package azure

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// securityGroup returns a pool's network security group, or nil.
func (p *Provider) securityGroup(ctx context.Context, pool string) (*armnetwork.SecurityGroup, error) {
	got, err := p.securityGroups.Get(ctx, p.resourceGroup, p.prefix()+pool, nil)
	if err := p.checkOwner("network security group "+p.prefix()+pool, "", got.Location, got.Tags, err); err != nil || got.ID == nil {
		return nil, err
	}
	return &got.SecurityGroup, nil
}

// securityGroupIDs returns the IDs of a pool's network security group and of its application security group in the given virtual
// network. It returns nil if the network security group does not exist yet.
func (p *Provider) securityGroupIDs(ctx context.Context, pool, network string) ([]string, error) {
	if group, err := p.securityGroup(ctx, pool); group == nil {
		return nil, err
	}
	source, _, err := p.appGroupInNetwork(ctx, pool, network)
	return []string{p.idOf(securityGroupType, p.prefix()+pool), p.idOf(appGroupType, source)}, err
}

// groupTags returns the tags of a pool's groups.
func (p *Provider) groupTags(pool string, labels map[string]string) map[string]*string {
	tags := map[string]string{}
	maps.Copy(tags, labels)
	delete(tags, provider.TagMachine)
	tags[provider.TagCluster], tags[provider.TagPool] = p.cluster, pool
	return tagsOf(tags)
}

// hasTags reports whether a resource has the wanted tags. Extra tags are ignored, because Azure Policy would add them again if they
// were removed.
func hasTags(has, wanted map[string]*string) bool {
	for key, value := range wanted {
		if tag(has, key) != *value {
			return false
		}
	}
	return true
}

// EnsureFirewall implements provider.FirewallGroups. The rules are stored in the pool's network security group, and refer to source
// pools by their application security groups. All rules are replaced in one request, so no packet is filtered by a mixture of old and
// new rules.
func (p *Provider) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	// Validate the rules before creating anything.
	if _, err := p.securityRules(f, nil); err != nil {
		return err
	}
	network, err := p.findNetwork(ctx, f.Network.GetSpec().GetId())
	if err != nil {
		return err
	}
	sources := map[string]string{}
	for _, pool := range f.Pools() {
		if sources[pool], err = p.ensureAppGroup(ctx, pool, deref(network.ID), f); err != nil {
			return err
		}
	}
	rules, _ := p.securityRules(f, sources) // The rules were validated above.
	tags := p.groupTags(f.Pool, f.Labels)
	err = p.editSecurityGroup(ctx, f.Pool, func(old *armnetwork.SecurityGroup) *armnetwork.SecurityGroup {
		ready := deref(deref(deref(old).Properties).ProvisioningState) == armnetwork.ProvisioningStateSucceeded
		sameRules := !p.diffRules(rulesOf(old), rules).Differs() && maps.Equal(sourcesOf(rulesOf(old)), sourcesOf(rules))
		if ready && sameRules && hasTags(old.Tags, tags) {
			return nil
		}
		return &armnetwork.SecurityGroup{Tags: tags, Properties: &armnetwork.SecurityGroupPropertiesFormat{SecurityRules: rules}}
	})
	if err == nil && !f.OtherNetworks {
		// Delete the pool's application security groups in networks that it has left. Errors are ignored, because these groups are free
		// of charge and must not block launches. The next call tries again.
		_ = p.deleteAppGroups(ctx, f.Pool, sources[f.Pool])
	}
	return err
}

// editSecurityGroup replaces a pool's network security group with the result of edit. edit receives nil if the group does not exist,
// and returns nil to change nothing.
func (p *Provider) editSecurityGroup(ctx context.Context, pool string, edit func(old *armnetwork.SecurityGroup) *armnetwork.SecurityGroup) error {
	unlock, err := p.securityGroupLocks.Lock(ctx, pool)
	if err != nil {
		return err
	}
	defer unlock()
	old, err := p.securityGroup(ctx, pool)
	if err != nil {
		return err
	}
	group := edit(old)
	if group == nil {
		return nil
	}
	group.Location = &p.region
	poller, err := p.securityGroups.BeginCreateOrUpdate(ctx, p.resourceGroup, p.prefix()+pool, *group, nil)
	_, err = awaitResult(ctx, "write network security group "+p.prefix()+pool, poller, err)
	return err
}

func rulesOf(g *armnetwork.SecurityGroup) []*armnetwork.SecurityRule {
	return deref(deref(g).Properties).SecurityRules
}

// diffRules returns the rules to add and remove in order to turn old into wanted.
func (p *Provider) diffRules(old, wanted []*armnetwork.SecurityRule) provider.FirewallPlan {
	texts := func(rules []*armnetwork.SecurityRule) (all []string) {
		for _, r := range derefAll(rules) {
			all = append(all, p.ruleText(deref(r.Properties)))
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
	old, err := p.securityGroup(ctx, f.Pool)
	if err != nil {
		return provider.FirewallPlan{}, err
	}
	if old != nil {
		return p.diffRules(rulesOf(old), rules), nil
	}
	return provider.FirewallPlan{
		Add: slices.Sorted(maps.Keys(f.Texts())), Notes: []string{"network security group " + p.prefix() + f.Pool + " is created"},
	}, nil
}

// listSecurityGroups returns the cluster's network security groups by pool.
func (p *Provider) listSecurityGroups(ctx context.Context) (map[string]*armnetwork.SecurityGroup, error) {
	all, err := listAllPages(ctx, "network security groups", p.securityGroups.NewListPager(p.resourceGroup, nil),
		func(r armnetwork.SecurityGroupsClientListResponse) []*armnetwork.SecurityGroup { return r.Value })
	byPool := map[string]*armnetwork.SecurityGroup{}
	for _, g := range all {
		if pool, ok := strings.CutPrefix(strings.ToLower(deref(g.Name)), p.prefix()); ok && p.owns(g.Location, g.Tags) {
			byPool[pool] = &g
		}
	}
	return byPool, err
}

// Firewalls implements provider.FirewallGroups. It returns the pools that have a network security group or an application security
// group.
func (p *Provider) Firewalls(ctx context.Context) ([]string, error) {
	byPool, err := p.listSecurityGroups(ctx)
	if err != nil {
		return nil, err
	}
	sources, err := p.listAppGroups(ctx)
	if err != nil {
		return nil, err
	}
	for pool := range sources {
		byPool[pool] = nil
	}
	return slices.Sorted(maps.Keys(byPool)), nil
}

// DeleteFirewall implements provider.FirewallGroups. Azure refuses to delete a group that an interface uses, so nothing else is touched
// until the network security group is gone.
func (p *Provider) DeleteFirewall(ctx context.Context, pool string) error {
	name := p.prefix() + pool
	group, err := p.securityGroup(ctx, pool)
	if group != nil {
		poller, beginErr := p.securityGroups.BeginDelete(ctx, p.resourceGroup, name, nil)
		err = awaitDeletion(ctx, "network security group "+name, poller, beginErr)
	}
	if err != nil {
		return err
	}
	return p.deleteAppGroups(ctx, pool, "")
}
