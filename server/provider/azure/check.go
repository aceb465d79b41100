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

// Check implements provider.Checker.
func (p *Provider) Check(ctx context.Context, w *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var f provider.Findings
	subnet, err := p.subnetFor(ctx, w)
	p.checkPermissions(ctx, &f, w, subnet.id)
	count, _ := p.missing(ctx, w) // The caller reports a list that fails.
	p.checkQuotas(ctx, &f, w, choice, count)
	if err != nil {
		f.Unknown(provider.Route, "packages", err.Error())
		return f
	}
	used, limit := subnet.room()
	f.Room("addresses of subnet "+subnet.name, used, limit, count, "add a subnet to the virtual network")
	switch how, ok, err := p.routeOut(ctx, w, subnet); {
	case err != nil:
		f.Unknown(provider.Route, "packages", err.Error())
	case ok:
		f.OK(provider.Route, "packages", how)
	default:
		f.Missing(provider.Route, "packages", how, routeRemedy)
	}
	if id := val(val(subnet.NetworkSecurityGroup).ID); id != "" {
		f.Warn(provider.Route, "subnet "+subnet.name, "its own network security group "+base(id)+" filters before the pools' groups",
			"make sure that it admits what the pools' firewalls do")
	}
	return f
}

// scopes returns the resources at which a wish needs a row of permissions. subnetID may be "".
func (p *Provider) scopes(row permissions.Row, w *provisionrv1.Wish, subnetID string) (ids []string) {
	subscription := "/subscriptions/" + p.subscription
	subnetID = cmp.Or(subnetID, p.groupID())
	network, _, _ := strings.Cut(subnetID, "/subnets/")
	switch {
	case row.Scope == permissions.Own:
		return []string{p.groupID()}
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
			if b, err := p.namedPool(group); err == nil { // Targets reports the error.
				ids = append(ids, subscription+"/resourceGroups/"+b.group+"/providers/Microsoft.Network/loadBalancers/"+b.balancer)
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

// grant is what one role allows ("Understand Azure role definitions").
type grant struct{ Actions, NotActions []string }

func (g grant) allows(action string) bool {
	matches := func(pattern string) bool {
		return provider.Glob(strings.ToLower(pattern)).MatchString(strings.ToLower(action))
	}
	return slices.ContainsFunc(g.Actions, matches) && !slices.ContainsFunc(g.NotActions, matches)
}

// checkPermissions asks for the roles that the credentials have. Those do not show deny assignments or Azure Policy.
func (p *Provider) checkPermissions(ctx context.Context, f *provider.Findings, w *provisionrv1.Wish, subnetID string) {
	byScope := map[string]permissions.Table{}
	for _, row := range permissions.Azure.Checked(w) {
		for _, scope := range p.scopes(row, w, subnetID) {
			byScope[scope] = append(byScope[scope], row)
		}
	}
	for _, scope := range slices.Sorted(maps.Keys(byScope)) {
		var roles struct {
			Value    []grant
			NextLink string
		}
		err := p.get(ctx, "the permissions", scope+"/providers/Microsoft.Authorization/permissions", "2022-04-01", &roles)
		// Azure refuses the question if the credentials have no role there at all.
		if err != nil && !strings.Contains(err.Error(), "AuthorizationFailed") {
			f.Unknown(provider.Permission, scope, err.Error())
			continue
		}
		for _, action := range byScope[scope].Names() {
			feature := byScope[scope].FeatureOf(action)
			detail, remedy := "no role allows it, and it is needed for "+feature.Use, "add it to a role that is assigned at "+scope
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

// checkQuotas reports the quotas of a choice. Without one, it takes the size that the wish would get if quotas did not matter.
func (p *Provider) checkQuotas(ctx context.Context, f *provider.Findings, w *provisionrv1.Wish, choice *provisionrv1.Choice, count int64) {
	if w.GetPlacement().GetPublicAddress() {
		p.checkAddressQuota(ctx, f, count)
	}
	sizes, err := p.sizes(ctx)
	if err == nil && choice == nil {
		m := market{wish: w, sizes: sizes}
		var offer *provisionrv1.Offer
		if m.image, err = p.image(ctx, w); err == nil {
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
			for _, n := range s.needs(quotas, choice.GetSpot()) {
				f.Room(n.Name, n.Used, n.Limit, n.Each*count, raiseQuota)
			}
		}
	}
}

func (p *Provider) checkAddressQuota(ctx context.Context, f *provider.Findings, count int64) {
	var quotas armcompute.ListUsagesResult // Those of networks have the same form.
	path := "/subscriptions/" + p.subscription + "/providers/Microsoft.Network/locations/" + p.region + "/usages"
	if err := p.get(ctx, "the quotas of networks", path, networkAPI, &quotas); err != nil {
		f.Unknown(provider.Quota, "PublicIPAddresses", err.Error())
	}
	for _, u := range vals(quotas.Value) {
		if name := val(val(u.Name).Value); name == "PublicIPAddresses" || name == "IPv4StandardSkuPublicIpAddresses" {
			f.Room(name, int64(val(u.CurrentValue)), val(u.Limit), count, raiseQuota)
		}
	}
}
