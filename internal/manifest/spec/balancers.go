package spec

import (
	"fmt"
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

// GroupName returns a group's name, with its port if it has one. Entries with the same stand for the same targets.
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

func checkBalancers(d *document, path string, groups []*provisionrv1.LoadBalancer) {
	for i, group := range groups {
		if GroupIndex(groups, group) < i {
			d.complain(at(path, i), "remove one, or give it another port", "%s is listed twice", show(group.GetName()))
		}
	}
}
