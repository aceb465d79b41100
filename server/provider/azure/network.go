package azure

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// reservedAddresses is the number of addresses that Azure reserves in each subnet ("Azure Virtual Network FAQ").
const reservedAddresses = 5

// serviceSubnets are the subnet names that are reserved for Azure's own services.
var serviceSubnets = []string{
	"gatewaysubnet", "azurebastionsubnet", "azurefirewallsubnet", "azurefirewallmanagementsubnet", "routeserversubnet",
}

// subnet is a subnet of a virtual network, with its IPv4 ranges parsed. An Azure subnet spans all zones.
type subnet struct {
	armnetwork.SubnetPropertiesFormat
	id, name, network string
	ranges            []netip.Prefix
}

// EnsureNetwork implements provider.Provider. It creates nothing: it finds the subnets, and defaults the CIDR to the smallest prefix
// that covers them. It sets no time server, because Azure's networks have none.
func (p *Provider) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	subnets, err := p.subnets(ctx, n.GetSpec())
	if err != nil {
		return nil, err
	}
	covering := subnets[0].ranges[0]
	for _, s := range subnets {
		for _, r := range s.ranges {
			for !within(r, covering) {
				covering = netip.PrefixFrom(covering.Addr(), covering.Bits()-1).Masked()
			}
		}
	}
	spec := proto.CloneOf(cmp.Or(n.GetSpec(), &provisionrv1.NetworkSpec{}))
	spec.Cidr = cmp.Or(spec.GetCidr(), covering.String())
	return spec, nil
}

func within(inner, outer netip.Prefix) bool {
	return outer.Contains(inner.Addr()) && outer.Bits() <= inner.Bits()
}

// findNetwork returns a virtual network by its ID or its name in the resource group. If id is empty, the resource group must have
// exactly one virtual network in the region.
func (p *Provider) findNetwork(ctx context.Context, id string) (n armnetwork.VirtualNetwork, err error) {
	if id != "" {
		err = p.get(ctx, "virtual network "+id, p.idOf(networkType, id), networkAPI, &n)
		if err == nil && !p.inRegion(n.Location) {
			return n, invalid("virtual network %s is in %s, not in %s", id, deref(n.Location), p.region)
		}
		// If the network does not exist, continue only to build a helpful error.
		if !notFound(err) {
			return n, err
		}
	}
	all, err := listAllPages(ctx, "virtual networks", p.networks.NewListPager(p.resourceGroup, nil),
		func(r armnetwork.VirtualNetworksClientListResponse) []*armnetwork.VirtualNetwork { return r.Value })
	if err != nil {
		return n, err
	}
	if len(all) > 0 && !slices.ContainsFunc(all, func(n armnetwork.VirtualNetwork) bool { return p.inRegion(n.Location) }) {
		return n, invalid("resource group %s has no virtual network in %s, but one in %s: check the Provider's region",
			p.resourceGroup, p.region, deref(all[0].Location))
	}
	all = slices.DeleteFunc(all, func(n armnetwork.VirtualNetwork) bool { return !p.inRegion(n.Location) })
	var names []string
	for _, n := range all {
		names = append(names, deref(n.Name))
	}
	switch {
	case id != "":
		return n, invalid("there is no virtual network %s%s", id, provider.Suggest(baseName(id), names))
	case len(all) != 1:
		return n, invalid("resource group %s has %d virtual networks in %s: set the Network's id, or create one with `az network vnet create`",
			p.resourceGroup, len(all), p.region)
	}
	return all[0], nil
}

// subnets returns the usable subnets of a Network in order of preference, or an error if there are none. If the spec lists no subnets,
// they are sorted by name, with those that have internet access first.
func (p *Provider) subnets(ctx context.Context, spec *provisionrv1.NetworkSpec) ([]subnet, error) {
	n, err := p.findNetwork(ctx, spec.GetId())
	if err != nil {
		return nil, err
	}
	var all, chosen []subnet
	for _, s := range derefAll(deref(n.Properties).Subnets) {
		all = append(all, newSubnet(deref(n.ID), s))
	}
	for _, name := range spec.GetSubnets() {
		s, err := provider.Find("subnet", strings.ToLower(name), all, func(s subnet) []string {
			return []string{strings.ToLower(s.name), strings.ToLower(s.id)}
		})
		if err != nil {
			return nil, invalid("in virtual network %s %w", deref(n.Name), err)
		}
		if why := s.whyUnusable(spec.GetCidr()); why != "" {
			return nil, invalid("subnet %s %s: remove it from the Network's subnets", s.name, why)
		}
		chosen = append(chosen, s)
	}
	if len(chosen) > 0 {
		return chosen, nil
	}
	all = slices.DeleteFunc(all, func(s subnet) bool { return s.whyUnusable(spec.GetCidr()) != "" })
	if len(all) == 0 {
		return nil, invalid("virtual network %s has no subnet for machines within %s: add one with `az network vnet subnet create`",
			deref(n.Name), cmp.Or(spec.GetCidr(), "its range"))
	}
	slices.SortFunc(all, func(a, b subnet) int { return strings.Compare(a.name, b.name) })
	withInternet := slices.DeleteFunc(slices.Clone(all), subnet.private)
	return append(withInternet, slices.DeleteFunc(all, func(s subnet) bool { return !s.private() })...), nil
}

func newSubnet(network string, from armnetwork.Subnet) subnet {
	s := subnet{SubnetPropertiesFormat: deref(from.Properties), id: deref(from.ID), name: deref(from.Name), network: network}
	for _, text := range append(derefAll(s.AddressPrefixes), deref(s.AddressPrefix)) {
		if r, err := netip.ParsePrefix(text); err == nil && r.Addr().Is4() && !slices.Contains(s.ranges, r.Masked()) {
			s.ranges = append(s.ranges, r.Masked())
		}
	}
	return s
}

// whyUnusable returns the reason why machines cannot use the subnet, or "" if they can. cidr is the Network's range, and may be empty.
func (s subnet) whyUnusable(cidr string) string {
	outer, err := netip.ParsePrefix(cidr)
	switch {
	case len(s.Delegations) > 0 || slices.Contains(serviceSubnets, strings.ToLower(s.name)):
		return "is reserved for one of Azure's services"
	case len(s.ranges) == 0:
		return "has no IPv4 range"
	case err == nil && slices.ContainsFunc(s.ranges, func(r netip.Prefix) bool { return !within(r, outer) }):
		return "is not within " + cidr
	}
	return ""
}

// addressUsage returns how many addresses are in use, and how many there are.
func (s subnet) addressUsage() (used, limit int64) {
	for _, r := range s.ranges {
		limit += 1<<(32-r.Bits()) - reservedAddresses
	}
	return int64(len(s.IPConfigurations)), limit
}

// private reports whether the subnet itself gives no access to the internet, as in new virtual networks ("Default outbound access in
// Azure"). Older ones lack the property, and have access.
func (s subnet) private() bool {
	return s.NatGateway == nil && s.DefaultOutboundAccess != nil && !*s.DefaultOutboundAccess
}

// subnetFor returns the first subnet with enough free addresses for the machines that w requests, or else the subnet with the most.
func (p *Provider) subnetFor(ctx context.Context, w *provisionrv1.Wish) (subnet, error) {
	all, err := p.subnets(ctx, w.GetNetwork().GetSpec())
	if err != nil {
		return subnet{}, err
	}
	machinesThatFit := func(s subnet) int64 {
		used, limit := s.addressUsage()
		return min(limit-used, int64(max(1, w.GetCount())))
	}
	return slices.MaxFunc(all, func(a, b subnet) int { return cmp.Compare(machinesThatFit(a), machinesThatFit(b)) }), nil
}

// routeRemedy is the remedy for machines that cannot reach packages.
const routeRemedy = "give the subnet a NAT gateway or a default route, or set placement.publicAddress, or the Network's httpProxy"

// outboundRoute reports whether machines with the requirements w can reach package repositories from subnet s. how describes the route,
// or why there is none.
func (p *Provider) outboundRoute(ctx context.Context, w *provisionrv1.Wish, s subnet) (how string, ok bool, err error) {
	if spec := w.GetNetwork().GetSpec(); spec.GetHttpProxy() != "" || len(spec.GetPackageMirrors()) > 0 {
		return "the Network names a proxy or mirrors", true, nil
	}
	var table armnetwork.RouteTable
	if id := deref(deref(s.RouteTable).ID); id != "" {
		if err := p.get(ctx, "route table "+baseName(id), id, networkAPI, &table); err != nil {
			return "", false, err
		}
	}
	for _, route := range derefAll(deref(table.Properties).Routes) {
		r := deref(route.Properties)
		// A route with the next hop Internet is not enough: it also needs a public source address, which is checked below.
		if hop := deref(r.NextHopType); deref(r.AddressPrefix) == "0.0.0.0/0" && hop != armnetwork.RouteNextHopTypeInternet {
			return "the default route of subnet " + s.name + " leads to " + string(hop), hop != armnetwork.RouteNextHopTypeNone, nil
		}
	}
	switch {
	case s.NatGateway != nil:
		return "subnet " + s.name + " has a NAT gateway", true, nil
	case w.GetPlacement().GetPublicAddress():
		return "each machine has a public address", true, nil
	case s.private():
		return "subnet " + s.name + " is private, as those of new virtual networks are", false, nil
	}
	return "subnet " + s.name + " has default outbound access", true, nil
}
