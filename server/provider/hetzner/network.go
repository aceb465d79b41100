package hetzner

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// maxNetworkMembers is the most servers and load balancers that a network can have (Hetzner Docs, "Networks", limits).
	maxNetworkMembers = 100
	// Cache lifetimes: projectTTL for resources that users create, such as networks, and catalogueTTL for Hetzner's offerings, such as
	// server types.
	projectTTL, catalogueTTL = time.Minute, 5 * time.Minute
)

// network is a private network.
type network struct {
	schema.Network
	prefix netip.Prefix
}

// EnsureNetwork implements provider.Provider. It creates nothing: it finds the existing network, and defaults the CIDR to its range.
func (p *Provider) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	found, err := p.findNetwork(ctx, n.GetSpec())
	if err != nil {
		return nil, err
	}
	spec := proto.CloneOf(cmp.Or(n.GetSpec(), &provisionrv1.NetworkSpec{}))
	spec.Cidr = cmp.Or(spec.GetCidr(), found.prefix.String())
	return spec, nil
}

// findNetwork returns the network that the spec's id names. Without an id, exactly one network in the region must assign addresses
// within the spec's cidr. Matching by cidr keeps a cluster in its network when another network is added to the project.
func (p *Provider) findNetwork(ctx context.Context, spec *provisionrv1.NetworkSpec) (network, error) {
	if len(spec.GetSubnets()) > 0 {
		return network{}, invalid("a new server cannot choose its subnet: remove subnets from the Network")
	}
	all, err := provider.Cached(ctx, &p.cache, "networks", projectTTL, func() ([]schema.Network, error) {
		return list(ctx, p, "networks", nil, func(n schema.Network) int64 { return n.ID })
	})
	if err != nil {
		return network{}, err
	}
	if id := spec.GetId(); id != "" {
		found, err := provider.Find("network", id, all, func(n schema.Network) []string { return []string{n.Name, idText(n.ID)} })
		if err != nil {
			return network{}, invalid("%w", err)
		}
		return p.validateNetwork(found, spec.GetCidr())
	}
	var found network
	var names []string
	for _, n := range all {
		if usable, err := p.validateNetwork(n, spec.GetCidr()); err == nil {
			found = usable
			names = append(names, n.Name)
		}
	}
	switch len(names) {
	case 0:
		return network{}, invalid("the project has no network with a subnet in %s that suits the Network: "+
			"make one with `hcloud network create` and `hcloud network add-subnet`, and attach the cluster's servers to it", p.region)
	case 1:
		return found, nil
	}
	return network{}, invalid("the project has the networks %s: set the Network's id to one of them", strings.Join(names, ", "))
}

// validateNetwork parses n. It returns Invalid if n has no cloud subnet in the region, or if cidr is set and does not contain all those
// subnets.
func (p *Provider) validateNetwork(n schema.Network, cidr string) (network, error) {
	prefix, err := netip.ParsePrefix(n.IPRange)
	if err != nil {
		return network{}, unknown("network %s has the range %q", n.Name, n.IPRange)
	}
	subnets := slices.DeleteFunc(slices.Clone(n.Subnets), func(s schema.NetworkSubnet) bool {
		return s.NetworkZone != p.region || s.Type == string(hcloud.NetworkSubnetTypeVSwitch)
	})
	if len(subnets) == 0 {
		return network{}, invalid("network %s has no cloud subnet in %s: add one with `hcloud network add-subnet`", n.Name, p.region)
	}
	given, _ := netip.ParsePrefix(cidr) // An invalid prefix contains nothing.
	for _, s := range subnets {
		subnet, _ := netip.ParsePrefix(s.IPRange)
		contained := given.Contains(subnet.Addr()) && given.Bits() <= subnet.Bits()
		if cidr != "" && !contained {
			return network{}, invalid("network %s has the subnet %s, which is not within the Network's cidr %s", n.Name, s.IPRange, cidr)
		}
	}
	return network{n, prefix}, nil
}

// gateway returns the next hop for servers without a public address, or "" if the network has no default route. The next hop is always
// the network's first address, whichever server the route points to (API reference, "Networks").
func (n network) gateway() string {
	if !slices.ContainsFunc(n.Routes, func(r schema.NetworkRoute) bool { return r.Destination == "0.0.0.0/0" }) {
		return ""
	}
	return n.prefix.Addr().Next().String()
}

func (n network) members() int { return len(n.Servers) + len(n.LoadBalancers) }

// outboundRoute reports whether machines with the requirements w can reach package repositories. how describes the route, or why there
// is none.
func (n network) outboundRoute(w *provisionrv1.Wish) (how string, ok bool) {
	spec := w.GetNetwork().GetSpec()
	switch {
	case w.GetPlacement().GetPublicAddress():
		return "machines have a public address", true
	case n.gateway() != "":
		return fmt.Sprintf("network %s has a route for 0.0.0.0/0", n.Name), true
	case spec.GetHttpProxy() != "" || len(spec.GetPackageMirrors()) > 0:
		return "the Network has a proxy or mirrors, which must be inside it", true
	}
	return fmt.Sprintf("machines have no public address and network %s has no route for 0.0.0.0/0, so they reach no packages", n.Name), false
}

const routeRemedy = "set placement.publicAddress, or route 0.0.0.0/0 to a server that does NAT with `hcloud network add-route`"
