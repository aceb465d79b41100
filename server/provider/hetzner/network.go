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
	// networkSize is how many servers and load balancers a network takes (Hetzner Docs, "Networks", limits).
	networkSize = 100
	// projectTTL is how long what users create is cached, and catalogueTTL what Hetzner offers.
	projectTTL, catalogueTTL = time.Minute, 5 * time.Minute
)

// network is a private network.
type network struct {
	schema.Network
	prefix netip.Prefix
}

// EnsureNetwork implements provider.Provider. It makes nothing.
func (p *Provider) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	found, err := p.network(ctx, n.GetSpec())
	if err != nil {
		return nil, err
	}
	spec := proto.CloneOf(cmp.Or(n.GetSpec(), &provisionrv1.NetworkSpec{}))
	spec.Cidr = cmp.Or(spec.GetCidr(), found.prefix.String())
	return spec, nil
}

// network returns the network with the spec's id. Without one, it is the only network in the region whose servers get addresses within
// the spec's cidr, which keeps a cluster in its network when the project gets another.
func (p *Provider) network(ctx context.Context, spec *provisionrv1.NetworkSpec) (network, error) {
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
		return p.usable(found, spec.GetCidr())
	}
	var found network
	var names []string
	for _, n := range all {
		if usable, err := p.usable(n, spec.GetCidr()); err == nil {
			found, names = usable, append(names, n.Name)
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

// usable returns Invalid unless servers in the region get an address from a network, and one within cidr if that is set.
func (p *Provider) usable(n schema.Network, cidr string) (network, error) {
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
	given, _ := netip.ParsePrefix(cidr) // An invalid one contains nothing.
	for _, s := range subnets {
		if own, _ := netip.ParsePrefix(s.IPRange); cidr != "" && (!given.Contains(own.Addr()) || given.Bits() > own.Bits()) {
			return network{}, invalid("network %s has the subnet %s, which is not within the Network's cidr %s", n.Name, s.IPRange, cidr)
		}
	}
	return network{n, prefix}, nil
}

// gateway returns the next hop for servers without a public address, or "" if the network leads nowhere. It is the network's first
// address, whichever server the route leads to (the reference, "Networks").
func (n network) gateway() string {
	if !slices.ContainsFunc(n.Routes, func(r schema.NetworkRoute) bool { return r.Destination == "0.0.0.0/0" }) {
		return ""
	}
	return n.prefix.Addr().Next().String()
}

func (n network) members() int { return len(n.Servers) + len(n.LoadBalancers) }

// routeOut says how the machines of a wish reach their packages, or that they do not.
func (n network) routeOut(w *provisionrv1.Wish) (how string, ok bool) {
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
