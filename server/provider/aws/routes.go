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

// tablePage is the most that DescribeRouteTables returns in one page.
const tablePage = 100

// exit is where a subnet's default IPv4 route leads ("Example routing options", Amazon VPC User Guide).
type exit int

const (
	exitUnknown  exit = iota // its route table cannot be read
	exitNone                 // nowhere, or to a peered VPC, whose gateways it may not use
	exitInternet             // to an internet gateway, which serves only public addresses
	exitNAT                  // to a NAT gateway
	exitTransit              // to a transit gateway, a VPN or an appliance, beyond which nothing is known
)

// unreadRoutes explains the choice of subnets without route tables.
const unreadRoutes = "subnets are judged by whether they assign public addresses, because their routes are unknown: " +
	"allow ec2:DescribeRouteTables"

// routedNetwork is findNetwork with the exit of each subnet.
func (p *connected) routedNetwork(ctx context.Context, wanted *provisionrv1.Network) (network, error) {
	n, err := p.findNetwork(ctx, wanted)
	if err != nil {
		return n, err
	}
	exits, err := provider.Cached(ctx, &p.cache, "routes "+n.id, networkTTL, func() (map[string]exit, error) { return p.exits(ctx, n.id) })
	n.subnets = slices.Clone(n.subnets)
	for i, s := range n.subnets {
		n.subnets[i].exit = cmp.Or(exits[s.id], exits[""])
	}
	return n, err
}

// exits returns the exits of the subnets that have their own table, and under "" that of the main table, which all others use.
func (p *connected) exits(ctx context.Context, vpc string) (map[string]exit, error) {
	exits := map[string]exit{}
	pages := ec2.NewDescribeRouteTablesPaginator(p.ec2, &ec2.DescribeRouteTablesInput{
		Filters: []types.Filter{filter("vpc-id", vpc)}, MaxResults: awssdk.Int32(tablePage),
	})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		// The policy of release 0.2.0 lacks this action, and that release worked with servers that answer it in any way.
		if hasCode(err, "UnauthorizedOperation") || err != nil && p.foreign && ctx.Err() == nil {
			return nil, nil
		}
		if err != nil {
			return nil, p.classify(ctx, "list route tables", err)
		}
		for _, table := range page.RouteTables {
			for _, a := range table.Associations {
				current := a.AssociationState == nil || a.AssociationState.State == types.RouteTableAssociationStateCodeAssociated
				if current && awssdk.ToString(table.VpcId) == vpc && (a.SubnetId != nil || awssdk.ToBool(a.Main)) {
					exits[awssdk.ToString(a.SubnetId)] = exitOf(table)
				}
			}
		}
	}
	return exits, nil
}

func exitOf(table types.RouteTable) exit {
	for _, r := range table.Routes {
		switch {
		case awssdk.ToString(r.DestinationCidrBlock) != "0.0.0.0/0", r.State == types.RouteStateBlackhole, r.VpcPeeringConnectionId != nil:
		case strings.HasPrefix(awssdk.ToString(r.GatewayId), "igw-"):
			return exitInternet
		case r.NatGatewayId != nil:
			return exitNAT
		default:
			return exitTransit
		}
	}
	return exitNone
}

// rank orders the subnets of a zone for machines with or without public addresses; the lowest suits best.
func (s subnet) rank(public bool) int {
	route := s.exit
	if route == exitUnknown {
		route = exitTransit
		if s.public {
			route = exitInternet
		}
	}
	if public {
		return slices.Index([]exit{exitInternet, exitNAT, exitTransit, exitNone}, route)
	}
	return slices.Index([]exit{exitNAT, exitTransit, exitNone, exitInternet}, route)
}

// obstacle keeps the machines of a subnet from the internet, or the internet from them.
type obstacle struct{ problem, remedy string }

// obstacle returns the zero value if none is known.
func (s subnet) obstacle(wish *provisionrv1.Wish) obstacle {
	const otherwise = ", name other subnets in the Network, or set its httpProxy"
	public := hasPublicAddress(wish.GetPlacement())
	switch {
	case public && (s.exit == exitNAT || s.exit == exitNone): // an appliance may pass them on
		return obstacle{
			"the machines' public addresses are useless without a route to an internet gateway",
			"add that route, name other subnets in the Network, or use no public addresses",
		}
	case public, wish.GetNetwork().GetSpec().GetHttpProxy() != "":
	case s.exit == exitInternet, s.exit == exitUnknown && s.public:
		return obstacle{
			"machines have no way out to public package mirrors, because an internet gateway serves only public addresses",
			"set placement.publicAddress" + otherwise,
		}
	case s.exit == exitNone:
		return obstacle{
			"machines have no way out to public package mirrors, because no route for 0.0.0.0/0 leads out",
			"add one to a NAT gateway" + otherwise,
		}
	}
	return obstacle{}
}

// routeWarnings names each obstacle once, with its subnets.
func routeWarnings(subnets []subnet, wish *provisionrv1.Wish) []string {
	where := map[obstacle][]string{}
	for _, s := range subnets {
		where[s.obstacle(wish)] = append(where[s.obstacle(wish)], s.id)
	}
	delete(where, obstacle{})
	var warnings []string
	for o, ids := range where {
		warnings = append(warnings, fmt.Sprintf("in %s, %s: %s", strings.Join(ids, ", "), o.problem, o.remedy))
	}
	slices.Sort(warnings)
	return warnings
}
