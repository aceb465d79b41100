package azure

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"

	"github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Check implements provider.Checker. It reports whether the account has the permissions, quotas, free addresses and outbound route that
// a pool's requirements (w) call for.
func (p *Provider) Check(ctx context.Context, w *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var f provider.Findings
	subnet, err := p.subnetFor(ctx, w)
	p.checkPermissions(ctx, &f, w, subnet.id)
	count, _ := p.countMissingMachines(ctx, w) // The caller reports listing errors.
	p.checkQuotas(ctx, &f, w, choice, count)
	if err != nil {
		f.Unknown(provider.Route, "packages", err.Error())
		return f
	}
	used, limit := subnet.addressUsage()
	f.Room("addresses of subnet "+subnet.name, used, limit, count, "add a subnet to the virtual network")
	switch how, ok, err := p.outboundRoute(ctx, w, subnet); {
	case err != nil:
		f.Unknown(provider.Route, "packages", err.Error())
	case ok:
		f.OK(provider.Route, "packages", how)
	default:
		f.Missing(provider.Route, "packages", how, routeRemedy)
	}
	if id := deref(deref(subnet.NetworkSecurityGroup).ID); id != "" {
		f.Warn(provider.Route, "subnet "+subnet.name, "its own network security group "+baseName(id)+" filters before the pools' groups",
			"make sure that it admits what the pools' firewalls do")
	}
	return f
}

// permissionScopes returns the IDs of the resources on which w needs the permissions in row. If subnetID is "", the resource group is
// used in place of the subnet and its network.
func (p *Provider) permissionScopes(row permissions.Row, w *provisionrv1.Wish, subnetID string) (ids []string) {
	subscription := "/subscriptions/" + p.subscription
	subnetID = cmp.Or(subnetID, p.resourceGroupID())
	network, _, _ := strings.Cut(subnetID, "/subnets/")
	switch {
	case row.Scope == permissions.Own:
		return []string{p.resourceGroupID()}
	case !row.UsedBy(w):
		return nil
	case row.Scope == permissions.Subscription:
		return []string{subscription}
	case row.Scope == permissions.Network:
		return []string{network}
	case row.Scope == permissions.Subnet:
		return []string{subnetID}
	case row.Feature == permissions.PlacementGroup:
		return []string{p.idOf(proximityType, w.GetPlacement().GetGroup())}
	case row.Feature == permissions.Identity:
		return []string{p.idOf(identityType, w.GetPlacement().GetIdentity())}
	case row.Feature == permissions.LoadBalancers:
		for _, group := range w.GetLoadBalancers() {
			if b, err := p.parseBackendPool(group); err == nil { // Targets reports the error.
				ids = append(ids, subscription+"/resourceGroups/"+b.resourceGroup+"/providers/Microsoft.Network/loadBalancers/"+b.balancer)
			}
		}
	case row.Feature == permissions.DiskKeys:
		for _, d := range provider.AllDisks(w.GetHardware()) {
			if d.GetKey() != "" {
				ids = append(ids, d.GetKey())
			}
		}
	}
	return ids
}

// grant lists the actions that one role allows ("Understand Azure role definitions").
type grant struct{ Actions, NotActions []string }

func (g grant) allows(action string) bool {
	matches := func(pattern string) bool {
		return provider.Glob(strings.ToLower(pattern)).MatchString(strings.ToLower(action))
	}
	return slices.ContainsFunc(g.Actions, matches) && !slices.ContainsFunc(g.NotActions, matches)
}

// checkPermissions compares the permissions that w needs with the roles of the credentials, and adds the results to f. It cannot detect
// deny assignments or Azure Policy, because roles do not show them.
func (p *Provider) checkPermissions(ctx context.Context, f *provider.Findings, w *provisionrv1.Wish, subnetID string) {
	byScope := map[string]permissions.Table{}
	for _, row := range permissions.Azure.Checked(w) {
		for _, scope := range p.permissionScopes(row, w, subnetID) {
			byScope[scope] = append(byScope[scope], row)
		}
	}
	for _, scope := range slices.Sorted(maps.Keys(byScope)) {
		var roles struct {
			Value    []grant
			NextLink string
		}
		err := p.get(ctx, "the permissions", scope+"/providers/Microsoft.Authorization/permissions", "2022-04-01", &roles)
		// AuthorizationFailed means that the credentials have no role at this scope, so it is treated as an empty list of roles.
		if err != nil && !strings.Contains(err.Error(), "AuthorizationFailed") {
			f.Unknown(provider.Permission, scope, err.Error())
			continue
		}
		for _, action := range byScope[scope].Names() {
			feature := byScope[scope].FeatureOf(action)
			detail := "no role allows it, and it is needed for " + feature.Use
			remedy := "add it to a role that is assigned at " + scope
			switch {
			case slices.ContainsFunc(roles.Value, func(g grant) bool { return g.allows(action) }):
				f.OK(provider.Permission, action, "")
			case roles.NextLink != "":
				f.Unknown(provider.Permission, action, "the credentials have more roles than one answer holds")
			case feature.UsedBy(w):
				f.Missing(provider.Permission, action, detail, remedy)
			default:
				f.Warn(provider.Permission, action, detail, remedy)
			}
		}
	}
}

// checkQuotas reports in f whether the quotas have room for count more machines of the chosen VM size. If choice is nil, it checks the
// size that w would get if there were no quotas.
func (p *Provider) checkQuotas(ctx context.Context, f *provider.Findings, w *provisionrv1.Wish, choice *provisionrv1.Choice, count int64) {
	if w.GetPlacement().GetPublicAddress() {
		p.checkAddressQuota(ctx, f, count)
	}
	sizes, err := p.sizes(ctx)
	if err == nil && choice == nil {
		m := offerInputs{wish: w, sizes: sizes}
		var offer *provisionrv1.Offer
		if m.image, err = p.resolveImage(ctx, w); err == nil {
			offer, err = m.offer(count)
		}
		if err == nil {
			choice = offer.GetChoices()[0]
		}
	}
	var quotas map[string]usage
	if err == nil {
		quotas, err = p.quotas(ctx)
	}
	if err != nil {
		f.Unknown(provider.Quota, "cores", err.Error())
	}
	for _, s := range sizes {
		if s.name == choice.GetType() {
			for _, n := range s.quotaNeeds(quotas, choice.GetSpot()) {
				f.Room(n.Name, n.Used, n.Limit, n.Each*count, raiseQuota)
			}
		}
	}
}

func (p *Provider) checkAddressQuota(ctx context.Context, f *provider.Findings, count int64) {
	var quotas armcompute.ListUsagesResult // Network usages have the same JSON form as compute usages.
	path := "/subscriptions/" + p.subscription + "/providers/Microsoft.Network/locations/" + p.region + "/usages"
	if err := p.get(ctx, "the quotas of networks", path, networkAPI, &quotas); err != nil {
		f.Unknown(provider.Quota, "PublicIPAddresses", err.Error())
	}
	for _, u := range derefAll(quotas.Value) {
		if name := deref(deref(u.Name).Value); name == "PublicIPAddresses" || name == "IPv4StandardSkuPublicIpAddresses" {
			f.Room(name, int64(deref(u.CurrentValue)), deref(u.Limit), count, raiseQuota)
		}
	}
}
