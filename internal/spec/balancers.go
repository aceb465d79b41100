package spec

import (
	"cmp"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const defaultDrainTimeout = time.Minute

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

// DrainTimeout returns how long a machine that leaves a group may finish its requests.
func DrainTimeout(group *provisionrv1.LoadBalancer) time.Duration {
	return cmp.Or(group.GetDrainTimeout().AsDuration(), defaultDrainTimeout)
}

// InGroup reports whether a machine with this record may get new requests from the group.
func InGroup(m *provisionrv1.Membership) bool {
	switch m.GetState() {
	case provisionrv1.Membership_STATE_JOINING, provisionrv1.Membership_STATE_HEALTHY, provisionrv1.Membership_STATE_UNHEALTHY:
		return true
	}
	return false
}

func checkBalancers(d *document, path string, groups []*provisionrv1.LoadBalancer) {
	for i, group := range groups {
		if GroupIndex(groups, group) < i {
			d.complain(at(path, i), "remove one, or give it another port", "%s is listed twice", show(group.GetName()))
		}
	}
}
