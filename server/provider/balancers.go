package provider

import (
	"cmp"
	"context"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Balancer is implemented by providers that can put machines behind existing load balancers. A group is a balancer's set of backends,
// such as an AWS target group, and a target is one machine's entry in a group.
//
// A Balancer only makes the API calls; package driver decides which calls to make. It never creates a balancer or a group, and never
// changes a target other than the given machine's.
type Balancer interface {
	// Targets returns the state of each given machine that is in the group. The list of machines may be empty or include deleted
	// machines. Targets returns NotFound only if the group does not exist, and Invalid if machines can never join the group as it is
	// described.
	Targets(ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget) (*provisionrv1.BalancerReport, error)
	// ChangeTarget returns once the cloud has accepted a change; it waits neither for health nor for draining. Repeating a change
	// succeeds, as does draining or removing a machine that is gone. It returns [Held] while the balancer is busy.
	// A removal follows a drain only if the target is still listed after its drainTimeout.
	ChangeTarget(ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange) error
}

const defaultDrainTimeout = time.Minute

// DrainTimeout returns how long a machine that leaves a group may finish its requests.
func DrainTimeout(group *provisionrv1.LoadBalancer) time.Duration {
	return cmp.Or(group.GetDrainTimeout().AsDuration(), defaultDrainTimeout)
}

// InGroup reports whether a machine with this membership record may get new requests from the load balancer.
func InGroup(m *provisionrv1.Membership) bool {
	switch m.GetState() {
	case provisionrv1.Membership_STATE_JOINING, provisionrv1.Membership_STATE_HEALTHY, provisionrv1.Membership_STATE_UNHEALTHY:
		return true
	}
	return false
}

// BalancerOf returns p as a Balancer. If p does not implement Balancer, every call on the result fails: with Unknown for a [Broken]
// provider, and with Invalid for any other.
func BalancerOf(p Provider) Balancer {
	switch p := p.(type) {
	case Balancer:
		return p
	case broken:
		return noBalancer{p.unknownError()}
	}
	return noBalancer{Errorf(Invalid, "the provider has no load balancers")}
}

type noBalancer struct{ err error }

func (n noBalancer) Targets(context.Context, *provisionrv1.LoadBalancer, []*provisionrv1.BalancerTarget) (*provisionrv1.BalancerReport, error) {
	return nil, n.err
}

func (n noBalancer) ChangeTarget(context.Context, *provisionrv1.LoadBalancer, *provisionrv1.BalancerTarget, provisionrv1.TargetChange) error {
	return n.err
}
