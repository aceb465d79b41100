package gce

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// egressSubject is the subject of the findings about how machines reach the package mirrors.
const egressSubject = "way out"

// wantsPublicIPv4 reports whether a pool's requirements (the wish) give its machines a public IPv4 address.
func wantsPublicIPv4(w *provisionrv1.Wish) bool {
	return w.GetPlacement().GetPublicAddress() || len(w.GetPlacement().GetPublicAddresses()) > 0
}

// publicIPv6 reports whether a pool's machines get a public IPv6 address in a subnetwork. With the access type EXTERNAL, every IPv6
// address is public.
func publicIPv6(w *provisionrv1.Wish, s *compute.Subnetwork) bool {
	return s.Ipv6AccessType == "EXTERNAL" && (w.GetPlacement().GetIpv6() || ipv6Only(s))
}

// egressWarnings returns warnings if machines without a public address may be unable to reach the internet. It returns no error,
// because the credentials may lack the permissions to list routes and routers.
func (p connected) egressWarnings(ctx context.Context, w *provisionrv1.Wish, n *network) (warnings []string) {
	if wantsPublicIPv4(w) {
		return nil
	}
	for _, f := range p.checkEgress(ctx, w, n) {
		if f.GetOutcome() != provisionrv1.ProviderFinding_OUTCOME_OK {
			warnings = append(warnings, strings.TrimSuffix(f.GetDetail()+": "+f.GetRemedy(), ": "))
		}
	}
	return warnings
}

// checkEgress reports whether and how a pool's machines can reach the package mirrors: through a proxy, a public address, a custom
// route or Cloud NAT (https://cloud.google.com/vpc/docs/vpc#internet_access_reqs).
func (p connected) checkEgress(ctx context.Context, w *provisionrv1.Wish, n *network) (f provider.Findings) {
	if w.GetNetwork().GetSpec().GetHttpProxy() != "" {
		f.OK(provider.Route, egressSubject, "through the Network's httpProxy")
		return f
	}
	subnets := slices.DeleteFunc(usableSubnets(n, w), func(s *compute.Subnetwork) bool { return publicIPv6(w, s) })
	if len(subnets) == 0 {
		f.OK(provider.Route, egressSubject, "through the machines' public IPv6 addresses")
		return f
	}
	// If the routes cannot be read, assume the default internet route that every new network has.
	switch route, err := p.defaultRoute(ctx, w, n); {
	// The IPv4 default route is unknown, or irrelevant to an IPv6-only subnetwork.
	case err != nil, ipv6Only(subnets[0]):
	case route == nil:
		f.Missing(provider.Route, egressSubject, "network "+n.Name+" has no static default route, so machines may not reach the package mirrors",
			"unless a peer or a Cloud Router supplies one, add a route to 0.0.0.0/0, or set the Network's httpProxy")
		return f
	// The next hop is not the internet gateway but, for example, an appliance or a VPN, which is assumed to lead out.
	case route.NextHopGateway == "":
		f.OK(provider.Route, egressSubject, "through route "+route.Name)
		return f
	}
	if wantsPublicIPv4(w) {
		f.OK(provider.Route, egressSubject, "through the machines' public addresses")
		return f
	}
	nats, err := p.nats(ctx, n)
	if err != nil {
		f.Unknown(provider.Route, egressSubject, "machines without a public address or httpProxy need Cloud NAT to install packages, "+
			"and looking for it with compute.routers.list failed: "+err.Error())
		return f
	}
	for _, s := range subnets {
		name := cmp.Or(s.Name, n.Name)
		if i := slices.IndexFunc(nats, func(nat *compute.RouterNat) bool { return natCoversSubnet(nat, s) }); i >= 0 {
			f.OK(provider.Route, egressSubject, fmt.Sprintf("subnetwork %s has Cloud NAT %s", name, nats[i].Name))
			continue
		}
		f.Missing(provider.Route, egressSubject,
			fmt.Sprintf("subnetwork %s has no Cloud NAT, so its machines cannot install packages, nor start if their image lacks cloud-init", name),
			"set placement.publicAddress, create a Cloud NAT gateway in "+p.region+", or set the Network's httpProxy")
	}
	return f
}

// defaultRoute returns the preferred static IPv4 default route of a pool's machines, or nil.
func (p connected) defaultRoute(ctx context.Context, w *provisionrv1.Wish, n *network) (*compute.Route, error) {
	call := p.api.Routes.List(p.projectOfNetwork(n)).Filter(`destRange="0.0.0.0/0"`).MaxResults(listPageSize)
	all, err := collectPages(ctx, call.Pages, func(page *compute.RouteList) []*compute.Route { return page.Items })
	tags := p.tagsOf(w)
	all = slices.DeleteFunc(all, func(r *compute.Route) bool {
		applies := len(r.Tags) == 0 || slices.ContainsFunc(r.Tags, func(tag string) bool { return slices.Contains(tags, tag) })
		return !applies || r.DestRange != "0.0.0.0/0" || resourcePath(r.Network) != resourcePath(n.SelfLink)
	})
	if err != nil || len(all) == 0 {
		return nil, p.classify("list routes", err)
	}
	return slices.MinFunc(all, func(a, b *compute.Route) int { return cmp.Compare(a.Priority, b.Priority) }), nil
}

// nats returns a network's Cloud NAT gateways in the region.
func (p connected) nats(ctx context.Context, n *network) ([]*compute.RouterNat, error) {
	call := p.api.Routers.List(p.projectOfNetwork(n), p.region).MaxResults(listPageSize)
	all, err := collectPages(ctx, call.Pages, func(page *compute.RouterList) (nats []*compute.RouterNat) {
		for _, r := range page.Items {
			if resourcePath(r.Network) == resourcePath(n.SelfLink) {
				nats = append(nats, r.Nats...)
			}
		}
		return nats
	})
	return all, p.classify("list routers", err)
}

// natCoversSubnet reports whether a gateway connects the machines of a subnetwork to the internet (discovery document, schema RouterNat).
func natCoversSubnet(nat *compute.RouterNat, s *compute.Subnetwork) bool {
	servesVMs := len(nat.EndpointTypes) == 0 || slices.Contains(nat.EndpointTypes, "ENDPOINT_TYPE_VM")
	if nat.Type == "PRIVATE" || !servesVMs {
		return false
	}
	if ipv6Only(s) {
		listed := func(x *compute.RouterNatSubnetworkToNat64) bool { return baseName(x.Name) == s.Name }
		return nat.SourceSubnetworkIpRangesToNat64 == "ALL_IPV6_SUBNETWORKS" || slices.ContainsFunc(nat.Nat64Subnetworks, listed)
	}
	listed := func(x *compute.RouterNatSubnetworkToNat) bool {
		// A gateway that serves only secondary ranges does not cover the machines' own addresses.
		return baseName(x.Name) == s.Name && !slices.Equal(x.SourceIpRangesToNat, []string{"LIST_OF_SECONDARY_IP_RANGES"})
	}
	return strings.HasPrefix(nat.SourceSubnetworkIpRangesToNat, "ALL_SUBNETWORKS_") || slices.ContainsFunc(nat.Subnetworks, listed)
}

// projectOfNetwork returns the project that has a network's routes and routers.
func (p *Provider) projectOfNetwork(n *network) string {
	return cmp.Or(projectOf(n.SelfLink), p.project)
}
