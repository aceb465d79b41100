package spec

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Providers returns the names of a pool's providers, at least one. The caller must not change the result.
func Providers(p *provisionrv1.PoolSpec) []string {
	if len(p.GetProviders()) > 0 {
		return p.GetProviders()
	}
	return []string{cmp.Or(p.GetProvider(), LocalName)}
}

// At returns the effective spec of a pool's machines at one provider. The result names only that provider, and has its perProvider
// settings applied. It shares all other fields with p, and is p itself if nothing needs to change.
func At(p *provisionrv1.PoolSpec, provider string) *provisionrv1.PoolSpec {
	overrides := p.GetPerProvider()[provider]
	isOnlyProvider := len(p.GetProviders()) == 0 && cmp.Or(p.GetProvider(), LocalName) == provider
	if p == nil || (overrides == nil && isOnlyProvider) {
		return p
	}
	out := &provisionrv1.PoolSpec{}
	for field, value := range p.ProtoReflect().Range {
		out.ProtoReflect().Set(field, value)
	}
	out.Provider, out.Providers, out.ProviderPolicy, out.PerProvider = provider, nil, "", nil
	out.Network = cmp.Or(overrides.GetNetwork(), p.GetNetwork())
	out.Image = cmp.Or(overrides.GetImage(), p.GetImage())
	out.Placement = cmp.Or(overrides.GetPlacement(), p.GetPlacement())
	out.Spot = cmp.Or(overrides.GetSpot(), p.GetSpot())
	out.LoadBalancers = Balancers(p, provider)
	if len(overrides.GetTypes()) > 0 || overrides.GetDiskType() != "" {
		out.Hardware = cmp.Or(proto.CloneOf(p.GetHardware()), &provisionrv1.Hardware{})
		if len(overrides.GetTypes()) > 0 {
			out.Hardware.Types = overrides.GetTypes()
		}
		for _, d := range out.Hardware.Disks {
			d.Type = cmp.Or(overrides.GetDiskType(), d.Type)
		}
	}
	return out
}

// Balancers returns the load balancer groups that a pool's machines at one provider join.
func Balancers(p *provisionrv1.PoolSpec, provider string) []*provisionrv1.LoadBalancer {
	if own := p.GetPerProvider()[provider].GetLoadBalancers(); len(own) > 0 {
		return own
	}
	return p.GetLoadBalancers()
}

// Balanced reports whether a pool names a load balancer, for whichever provider.
func Balanced(p *provisionrv1.PoolSpec) bool {
	for _, own := range p.GetPerProvider() {
		if len(own.GetLoadBalancers()) > 0 {
			return true
		}
	}
	return len(p.GetLoadBalancers()) > 0
}

// GroupName returns a load balancer group's name, with its port if it has one. Entries with the same GroupName refer to the same
// targets.
func GroupName(group *provisionrv1.LoadBalancer) string {
	if group.GetPort() == 0 {
		return group.GetName()
	}
	return fmt.Sprintf("%s (port %d)", group.GetName(), group.GetPort())
}

// GroupIndex returns the position of the first entry with a group's [GroupName], or -1.
func GroupIndex(groups []*provisionrv1.LoadBalancer, group *provisionrv1.LoadBalancer) int {
	return slices.IndexFunc(groups, func(g *provisionrv1.LoadBalancer) bool { return GroupName(g) == GroupName(group) })
}
