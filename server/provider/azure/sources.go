package azure

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	"github.com/provisionr/provisionr/server/provider"
)

// tagNetwork is the tag that records, as a networkKey, the virtual network of an application security group.
//
// Firewall rules refer to a source pool by its application security group. All interfaces of such a group must be in one virtual
// network ("Application security groups"), so a pool has one group per network. Its first group is named PREFIX+POOL, such as
// pv-1a2b3c4d-web. Further groups add a dot and the networkKey, such as pv-1a2b3c4d-web.9f3e.
const tagNetwork = "provisionr-network"

// networkKey returns a four-character hash of a virtual network's ID. It is short because a name is limited to 80 characters, of which
// the prefix and the pool may take 75.
func networkKey(id string) string {
	sum := sha256.Sum256([]byte(strings.ToLower(id)))
	return fmt.Sprintf("%x", sum[:2])
}

// poolOfAppGroup returns the pool of an application security group, by its name in lower case.
func (p *Provider) poolOfAppGroup(name string) (string, bool) {
	rest, ok := strings.CutPrefix(name, p.prefix())
	pool, _, _ := strings.Cut(rest, ".")
	return pool, ok
}

// readAppGroup returns an application security group, or nil.
func (p *Provider) readAppGroup(ctx context.Context, name string) (*armnetwork.ApplicationSecurityGroup, error) {
	got, err := p.appGroups.Get(ctx, p.resourceGroup, name, nil)
	if err := p.checkOwner("application security group "+name, "", got.Location, got.Tags, err); err != nil || got.ID == nil {
		return nil, err
	}
	return &got.ApplicationSecurityGroup, nil
}

// appGroupInNetwork returns the name of a pool's application security group for a virtual network, and the group if it exists.
func (p *Provider) appGroupInNetwork(ctx context.Context, pool, network string) (string, *armnetwork.ApplicationSecurityGroup, error) {
	name, key := p.prefix()+pool, networkKey(network)
	first, err := p.readAppGroup(ctx, name)
	firstMatches := first != nil && cmp.Or(tag(first.Tags, tagNetwork), key) == key // An untagged group matches any network.
	if err != nil || firstMatches {
		return name, first, err
	}
	other, err := p.readAppGroup(ctx, name+"."+key)
	if first != nil || other != nil {
		name += "." + key
	}
	return name, other, err
}

// ensureAppGroup creates or retags the application security group of a pool that f refers to, and returns its name. Only the group of
// f's own pool gets f's labels.
func (p *Provider) ensureAppGroup(ctx context.Context, pool, network string, f provider.Firewall) (string, error) {
	tags := p.groupTags(pool, nil)
	if pool == f.Pool {
		tags = p.groupTags(pool, f.Labels)
	}
	tags[tagNetwork] = new(networkKey(network))
	name, old, err := p.appGroupInNetwork(ctx, pool, network)
	upToDate := err == nil && old != nil && hasTags(old.Tags, tags)
	if err != nil || upToDate {
		return name, err
	}
	group := armnetwork.ApplicationSecurityGroup{Location: &p.region, Tags: tags}
	poller, err := p.appGroups.BeginCreateOrUpdate(ctx, p.resourceGroup, name, group, nil)
	_, err = awaitResult(ctx, "create application security group "+name, poller, err)
	return name, err
}

// listAppGroups returns the names of the cluster's application security groups by pool.
func (p *Provider) listAppGroups(ctx context.Context) (map[string][]string, error) {
	all, err := listAllPages(ctx, "application security groups", p.appGroups.NewListPager(p.resourceGroup, nil),
		func(r armnetwork.ApplicationSecurityGroupsClientListResponse) []*armnetwork.ApplicationSecurityGroup {
			return r.Value
		})
	names := map[string][]string{}
	for _, g := range all {
		name := strings.ToLower(deref(g.Name))
		if pool, ok := p.poolOfAppGroup(name); ok && p.owns(g.Location, g.Tags) {
			names[pool] = append(names[pool], name)
		}
	}
	return names, err
}

// deleteAppGroups deletes a pool's application security groups other than keep.
func (p *Provider) deleteAppGroups(ctx context.Context, pool, keep string) error {
	all, err := p.listAppGroups(ctx)
	for _, name := range all[pool] {
		if err == nil && name != keep {
			err = p.deleteAppGroup(ctx, name)
		}
	}
	return err
}

// deleteAppGroup removes the rules that refer to an application security group from all pools' firewalls, and then deletes the group.
func (p *Provider) deleteAppGroup(ctx context.Context, name string) error {
	securityGroups, err := p.listSecurityGroups(ctx)
	if err != nil {
		return err
	}
	for _, pool := range slices.Sorted(maps.Keys(securityGroups)) {
		if withoutSource(securityGroups[pool], name) == nil {
			continue
		}
		err := p.editSecurityGroup(ctx, pool, func(old *armnetwork.SecurityGroup) *armnetwork.SecurityGroup { return withoutSource(old, name) })
		if err != nil {
			return err
		}
	}
	poller, err := p.appGroups.BeginDelete(ctx, p.resourceGroup, name, nil)
	return awaitDeletion(ctx, "application security group "+name, poller, err)
}

// sourceOf returns the name of the application security group that is a rule's source, or "".
func sourceOf(r *armnetwork.SecurityRule) string {
	return joinValues(nil, nil, deref(deref(r).Properties).SourceApplicationSecurityGroups)
}

func sourcesOf(rules []*armnetwork.SecurityRule) map[string]bool {
	names := map[string]bool{}
	for _, r := range rules {
		names[sourceOf(r)] = true
	}
	return names
}

// withoutSource returns a copy of g without the rules whose source is the named application security group, or nil if g has no such
// rules.
func withoutSource(g *armnetwork.SecurityGroup, source string) *armnetwork.SecurityGroup {
	rules := slices.DeleteFunc(slices.Clone(rulesOf(g)), func(r *armnetwork.SecurityRule) bool { return sourceOf(r) == source })
	if len(rules) == len(rulesOf(g)) {
		return nil
	}
	return &armnetwork.SecurityGroup{Tags: g.Tags, Properties: &armnetwork.SecurityGroupPropertiesFormat{SecurityRules: rules}}
}
