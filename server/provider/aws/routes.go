package aws

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// routeTablePageSize is the maximum page size of DescribeRouteTables.
const routeTablePageSize = 100

// routeTarget is where a subnet's default IPv4 route leads ("Example routing options", Amazon VPC User Guide).
type routeTarget int

const (
	routeUnknown  routeTarget = iota // its route table cannot be read
	routeNone                        // nowhere, or to a peered VPC, whose gateways it may not use
	routeInternet                    // to an internet gateway, which serves only public addresses
	routeNAT                         // to a NAT gateway
	routeTransit                     // to a transit gateway, a VPN or an appliance, beyond which nothing is known
)

// unknownRoutesNote tells the user how subnets are chosen when the server lists no route table for them.
const unknownRoutesNote = "subnets are judged by whether they assign public addresses, because no route table is listed for them: " +
	"to choose them yourself, name them in the Network's subnets"

// routedNetwork is like findNetwork, but also sets the defaultRoute of each subnet. If the routes cannot be read, it fails unless the
// Network names its subnets, because the routes decide which subnets are chosen.
func (p *connected) routedNetwork(ctx context.Context, wanted *provisionrv1.Network) (network, error) {
	n, err := p.findNetwork(ctx, wanted)
	if err != nil {
		return n, err
	}
	routes, err := provider.Cached(ctx, &p.cache, "routes "+n.id, networkTTL, func() (map[string]routeTarget, error) {
		return p.defaultRoutes(ctx, n.id)
	})
	// For named subnets, the routes only serve for warnings.
	if err != nil && (!n.explicitSubnets || ctx.Err() != nil) {
		return n, err
	}
	n.subnets = slices.Clone(n.subnets)
	for i, s := range n.subnets {
		n.subnets[i].defaultRoute = cmp.Or(routes[s.id], routes[""])
	}
	return n, nil
}

// defaultRoutes returns the default route's target for each subnet that has its own route table, by subnet ID. The key "" is for the
// VPC's main table, which all other subnets use.
func (p *connected) defaultRoutes(ctx context.Context, vpc string) (map[string]routeTarget, error) {
	routes := map[string]routeTarget{}
	pages := ec2.NewDescribeRouteTablesPaginator(p.ec2, &ec2.DescribeRouteTablesInput{
		Filters: []types.Filter{filter("vpc-id", vpc)}, MaxResults: awssdk.Int32(routeTablePageSize),
	})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if p.unimplemented(ctx, err, "subnets are judged by whether they assign public addresses") {
			return nil, nil
		}
		if hasCode(err, "UnauthorizedOperation") {
			return nil, provider.Errorf(provider.Unauthorized, "cannot choose subnets in network %s, because the credentials may not read its routes: "+
				"allow ec2:DescribeRouteTables, or name the subnets in the Network's subnets", vpc)
		}
		if err != nil {
			return nil, p.classify(ctx, "list route tables", err)
		}
		for _, table := range page.RouteTables {
			for _, a := range table.Associations {
				current := a.AssociationState == nil || a.AssociationState.State == types.RouteTableAssociationStateCodeAssociated
				forSubnets := a.SubnetId != nil || awssdk.ToBool(a.Main)
				if current && awssdk.ToString(table.VpcId) == vpc && forSubnets {
					routes[awssdk.ToString(a.SubnetId)] = defaultRouteOf(table)
				}
			}
		}
	}
	return routes, nil
}

func defaultRouteOf(table types.RouteTable) routeTarget {
	for _, r := range table.Routes {
		switch {
		// Skip routes that are not the default route, whose target is gone, or that lead to a peered VPC, whose gateways cannot be
		// used.
		case awssdk.ToString(r.DestinationCidrBlock) != "0.0.0.0/0", r.State == types.RouteStateBlackhole, r.VpcPeeringConnectionId != nil:
		case strings.HasPrefix(awssdk.ToString(r.GatewayId), "igw-"):
			return routeInternet
		case r.NatGatewayId != nil:
			return routeNAT
		default:
			return routeTransit
		}
	}
	return routeNone
}

// rank returns how well the subnet's default route suits machines with or without public addresses. Lower is better. An unknown route
// is guessed from whether the subnet assigns public addresses.
func (s subnet) rank(public bool) int {
	route := s.defaultRoute
	if route == routeUnknown {
		route = routeTransit
		if s.public {
			route = routeInternet
		}
	}
	if public {
		return slices.Index([]routeTarget{routeInternet, routeNAT, routeTransit, routeNone}, route)
	}
	return slices.Index([]routeTarget{routeNAT, routeTransit, routeNone, routeInternet}, route)
}

// routingProblem describes, for the user, why a subnet's machines cannot reach the internet or be reached from it, and how to fix that.
type routingProblem struct{ problem, remedy string }

// findProblem returns the routing problem that a pool's machines would have in this subnet, or the zero value if none is known.
func (s subnet) findProblem(wish *provisionrv1.Wish) routingProblem {
	const otherwise = ", name other subnets in the Network, or set its httpProxy"
	public := hasPublicAddress(wish.GetPlacement())
	switch {
	case public && (s.defaultRoute == routeNAT || s.defaultRoute == routeNone): // not routeTransit: an appliance may forward public traffic
		return routingProblem{
			"the machines' public addresses are useless without a route to an internet gateway",
			"add that route, name other subnets in the Network, or use no public addresses",
		}
	// Machines can reach the mirrors through their public addresses or the proxy.
	case public, wish.GetNetwork().GetSpec().GetHttpProxy() != "":
	case s.defaultRoute == routeInternet, s.defaultRoute == routeUnknown && s.public:
		return routingProblem{
			"machines have no way out to public package mirrors, because an internet gateway serves only public addresses",
			"set placement.publicAddress" + otherwise,
		}
	case s.defaultRoute == routeNone:
		return routingProblem{
			"machines have no way out to public package mirrors, because no route for 0.0.0.0/0 leads out",
			"add one to a NAT gateway" + otherwise,
		}
	}
	return routingProblem{}
}

// routeWarnings returns one warning for each distinct routing problem, with the subnets that have it.
func routeWarnings(subnets []subnet, wish *provisionrv1.Wish) []string {
	subnetsByProblem := map[routingProblem][]string{}
	for _, s := range subnets {
		subnetsByProblem[s.findProblem(wish)] = append(subnetsByProblem[s.findProblem(wish)], s.id)
	}
	delete(subnetsByProblem, routingProblem{})
	var warnings []string
	for o, ids := range subnetsByProblem {
		warnings = append(warnings, fmt.Sprintf("in %s, %s: %s", strings.Join(ids, ", "), o.problem, o.remedy))
	}
	slices.Sort(warnings)
	return warnings
}
