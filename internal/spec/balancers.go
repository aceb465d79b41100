package spec

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Balancers returns the groups that a pool's machines at one provider join.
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

// GroupIndex returns the position of the entry that stands for the same targets as group, or -1.
func GroupIndex(groups []*provisionrv1.LoadBalancer, group *provisionrv1.LoadBalancer) int {
	return slices.IndexFunc(groups, func(g *provisionrv1.LoadBalancer) bool {
		return g.GetName() == group.GetName() && g.GetPort() == group.GetPort()
	})
}

func checkBalancers(d *document, path string, groups []*provisionrv1.LoadBalancer) {
	for i, group := range groups {
		if GroupIndex(groups, group) < i {
			d.complain(at(path, i), "remove one, or give it another port", "%s is listed twice", show(group.GetName()))
		}
	}
}
