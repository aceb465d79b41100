package aws

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// timeServer is the Amazon Time Sync Service, which every instance reaches ("Set the time reference on your EC2 instance",
// EC2 User Guide).
const timeServer = "169.254.169.123"

// network is a VPC and the subnets of it that machines may be in.
type network struct {
	id      string
	cidrs   []netip.Prefix // the primary one first
	ipv6    bool
	subnets []subnet
	// explicitSubnets is true if the manifest selects the subnets.
	explicitSubnets bool
}

type subnet struct {
	id, zone          string
	free              int         // addresses that are not in use
	ipv6              bool        // it has an IPv6 range
	isDefault         bool        // it is the zone's default subnet
	public            bool        // it assigns public addresses by default
	edge              bool        // it is in a Local Zone or a Wavelength Zone, which have few types and other prices
	outpostOrIPv6Only bool        // such a subnet is chosen automatically only as a last resort
	defaultRoute      routeTarget // the target of its default route; set by routedNetwork
}

// EnsureNetwork implements provider.Provider. It returns the network's spec with defaults for the CIDR and the NTP servers. It creates
// nothing: the VPC and the subnets must exist.
func (p *Provider) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	found, err := api.findNetwork(ctx, n)
	if err != nil {
		return nil, err
	}
	spec := proto.CloneOf(cmp.Or(n.GetSpec(), &provisionrv1.NetworkSpec{}))
	if spec.GetCidr() == "" {
		spec.Cidr = found.cidrs[0].String()
	} else if err := checkRange(spec.GetCidr(), found); err != nil {
		return nil, err
	}
	if len(spec.GetNtpServers()) == 0 {
		spec.NtpServers = []string{timeServer}
	}
	return spec, nil
}

// checkRange checks that cidr lies within one of the VPC's ranges.
func checkRange(cidr string, n network) error {
	prefix, err := netip.ParsePrefix(cidr)
	if err != nil {
		return provider.Errorf(provider.Invalid, "cannot use network: %w", err)
	}
	var all []string
	for _, c := range n.cidrs {
		if c.Bits() <= prefix.Bits() && c.Contains(prefix.Addr()) {
			return nil
		}
		all = append(all, c.String())
	}
	return provider.Errorf(provider.Invalid, "network %s has the range %s, not %s", n.id, strings.Join(all, ", "), cidr)
}

// findNetwork finds the VPC and the subnets that a network object names, or the account's default ones.
func (p *connected) findNetwork(ctx context.Context, n *provisionrv1.Network) (network, error) {
	spec := n.GetSpec()
	key := "network " + spec.GetId() + " " + strings.Join(spec.GetSubnets(), " ")
	return provider.Cached(ctx, &p.cache, key, networkTTL, func() (network, error) {
		vpc, err := p.findVPC(ctx, spec.GetId())
		if err != nil {
			return network{}, err
		}
		found := network{id: awssdk.ToString(vpc.VpcId), explicitSubnets: len(spec.GetSubnets()) > 0}
		primary := awssdk.ToString(vpc.CidrBlock)
		for _, c := range append([]string{primary}, associatedCIDRs(vpc)...) {
			if prefix, err := netip.ParsePrefix(c); err == nil && !slices.Contains(found.cidrs, prefix) {
				found.cidrs = append(found.cidrs, prefix)
			}
		}
		if len(found.cidrs) == 0 {
			return network{}, provider.Errorf(provider.Unknown, "network %s has no range", found.id)
		}
		for _, a := range vpc.Ipv6CidrBlockAssociationSet {
			if a.Ipv6CidrBlockState != nil && a.Ipv6CidrBlockState.State == types.VpcCidrBlockStateCodeAssociated {
				found.ipv6 = true
			}
		}
		found.subnets, err = p.findSubnets(ctx, found.id, spec.GetSubnets())
		return found, err
	})
}

// associatedCIDRs returns the secondary IPv4 ranges of a VPC.
func associatedCIDRs(vpc types.Vpc) []string {
	var all []string
	for _, a := range vpc.CidrBlockAssociationSet {
		if a.CidrBlockState != nil && a.CidrBlockState.State == types.VpcCidrBlockStateCodeAssociated {
			all = append(all, awssdk.ToString(a.CidrBlock))
		}
	}
	return all
}

// findVPC finds a VPC by its ID, its Name tag, or "tag:KEY=VALUE". An empty name selects the default VPC.
func (p *connected) findVPC(ctx context.Context, name string) (types.Vpc, error) {
	in := &ec2.DescribeVpcsInput{}
	keyValue, tagged := strings.CutPrefix(name, tagSelectorPrefix)
	switch {
	case tagged:
		key, value, _ := strings.Cut(keyValue, "=")
		in.Filters = []types.Filter{filter(tagSelectorPrefix+key, escapeWildcards(value))}
	case name == "":
		in.Filters = []types.Filter{filter("is-default", "true")}
	case strings.HasPrefix(name, "vpc-"):
		in.Filters = []types.Filter{filter("vpc-id", escapeWildcards(name))}
	default:
		in.Filters = []types.Filter{filter("tag:"+tagName, escapeWildcards(name))}
	}
	out, err := p.ec2.DescribeVpcs(ctx, in)
	if err != nil {
		return types.Vpc{}, p.classify(ctx, "find the network", err)
	}
	var found []types.Vpc
	for _, v := range out.Vpcs {
		isWantedDefault := name == "" && awssdk.ToBool(v.IsDefault)
		if isWantedDefault || slices.Contains(selectorsOf(awssdk.ToString(v.VpcId), v.Tags), name) {
			found = append(found, v)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return types.Vpc{}, provider.Errorf(provider.Invalid, "there are %d networks %q: give the id of one", len(found), name)
	case name == "":
		return types.Vpc{}, provider.Errorf(provider.Invalid,
			"the account has no default network in region %s: give the id of one", p.config.Spec.GetRegion())
	}
	// No VPC matches. List the others only to suggest a name.
	all, err := p.ec2.DescribeVpcs(ctx, &ec2.DescribeVpcsInput{MaxResults: awssdk.Int32(pageSize)}) // one page is enough for a hint
	if err != nil {
		return types.Vpc{}, p.classify(ctx, "list networks", err)
	}
	var names []string
	for _, v := range all.Vpcs {
		names = append(names, selectorsOf(awssdk.ToString(v.VpcId), v.Tags)...)
	}
	return types.Vpc{}, unknownName("network", name, names)
}

// findSubnets returns the subnets of a VPC that match names by id, Name or tag, in the order of names. Without names it returns
// all.
func (p *connected) findSubnets(ctx context.Context, vpc string, names []string) ([]subnet, error) {
	pages := ec2.NewDescribeSubnetsPaginator(p.ec2, &ec2.DescribeSubnetsInput{
		Filters: []types.Filter{filter("vpc-id", vpc), filter("state", string(types.SubnetStateAvailable))}, MaxResults: awssdk.Int32(pageSize),
	})
	var all []subnet
	byName, known := map[string][]subnet{}, []string{}
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, p.classify(ctx, "list subnets", err)
		}
		for _, s := range page.Subnets {
			unavailable := s.State != "" && s.State != types.SubnetStateAvailable
			if awssdk.ToString(s.VpcId) != vpc || unavailable {
				continue
			}
			sub := subnet{
				id: awssdk.ToString(s.SubnetId), zone: awssdk.ToString(s.AvailabilityZone), free: int(awssdk.ToInt32(s.AvailableIpAddressCount)),
				isDefault: awssdk.ToBool(s.DefaultForAz), public: awssdk.ToBool(s.MapPublicIpOnLaunch),
			}
			// An Availability Zone has a name like us-west-2a, and an edge zone a name like us-west-2-lax-1a ("Regions and Zones", EC2
			// User Guide).
			sub.edge = strings.HasPrefix(sub.zone, p.config.Spec.GetRegion()+"-")
			sub.outpostOrIPv6Only = awssdk.ToString(s.OutpostArn) != "" || awssdk.ToBool(s.Ipv6Native)
			for _, a := range s.Ipv6CidrBlockAssociationSet {
				if a.Ipv6CidrBlockState != nil && a.Ipv6CidrBlockState.State == types.SubnetCidrBlockStateCodeAssociated {
					sub.ipv6 = true
				}
			}
			all = append(all, sub)
			for _, name := range selectorsOf(sub.id, s.Tags) {
				byName[name] = append(byName[name], sub)
				known = append(known, name)
			}
		}
	}
	if len(names) == 0 {
		if len(all) == 0 {
			return nil, provider.Errorf(provider.Invalid, "network %s has no subnets", vpc)
		}
		return all, nil
	}
	var chosen []subnet
	for _, name := range names {
		if len(byName[name]) == 0 {
			return nil, unknownName("subnet", name, known)
		}
		slices.SortFunc(byName[name], func(a, b subnet) int { return cmp.Or(cmp.Compare(a.zone, b.zone), cmp.Compare(a.id, b.id)) })
		chosen = append(chosen, byName[name]...) // a Name tag may match a subnet in each zone
	}
	return chosen, nil
}

// subnetsFor returns the subnets for a pool's placement settings. Unless the manifest selects the subnets, it picks one per zone,
// because the subnets of a zone share its capacity. It skips Outpost subnets, IPv6-only subnets and edge zones that the placement does
// not name, unless no other subnet exists.
func (n network) subnetsFor(placement *provisionrv1.Placement) []subnet {
	if n.explicitSubnets {
		return n.subnets
	}
	all := slices.DeleteFunc(slices.Clone(n.subnets), func(s subnet) bool {
		inUnwantedEdgeZone := s.edge && !slices.Contains(placement.GetZones(), s.zone)
		return s.outpostOrIPv6Only || inUnwantedEdgeZone
	})
	if len(all) == 0 {
		all = slices.Clone(n.subnets)
	}
	public := hasPublicAddress(placement)
	// Within a zone, prefer IPv6 support if it is required, then a suitable route, then the default subnet, then more free addresses.
	rank := func(s subnet) []float64 {
		return []float64{driver.LastIf(placement.GetIpv6() && !s.ipv6), float64(s.rank(public)), driver.LastIf(!s.isDefault), -float64(s.free)}
	}
	slices.SortFunc(all, func(a, b subnet) int {
		return cmp.Or(cmp.Compare(a.zone, b.zone), slices.Compare(rank(a), rank(b)), cmp.Compare(a.id, b.id))
	})
	return slices.CompactFunc(all, func(a, b subnet) bool { return a.zone == b.zone })
}

func freeAddresses(subnets []subnet) (free int) {
	for _, s := range subnets {
		free += s.free
	}
	return free
}

// hasPublicAddress reports whether machines have public addresses.
func hasPublicAddress(placement *provisionrv1.Placement) bool {
	return placement.GetPublicAddress() || len(placement.GetPublicAddresses()) > 0
}

// unknownName returns the Invalid error for a name that does not exist, with suggestions.
func unknownName(what, name string, known []string) error {
	// Suggest tag selectors only for a tag selector, and plain names only for a plain name.
	known = slices.DeleteFunc(slices.Clone(known), func(k string) bool {
		return strings.HasPrefix(k, tagSelectorPrefix) != strings.HasPrefix(name, tagSelectorPrefix)
	})
	return provider.Errorf(provider.Invalid, "there is no %s %q%s", what, name, provider.Suggest(name, known))
}
