package provider

import (
	"cmp"
	"context"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Balancer is implemented by providers that can put machines behind existing load balancers. It only makes the calls: package driver
// decides on them. It creates no balancer or group, and never changes a target other than the given machine's.
type Balancer interface {
	// Targets reports on those of the machines that are in a group. They may be gone, and there may be none. It returns NotFound only if
	// the group does not exist, and Invalid if machines can never join it as it is described.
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

// InGroup reports whether a machine with this record may get new requests from the group.
func InGroup(m *provisionrv1.Membership) bool {
	switch m.GetState() {
	case provisionrv1.Membership_STATE_JOINING, provisionrv1.Membership_STATE_HEALTHY, provisionrv1.Membership_STATE_UNHEALTHY:
		return true
	}
	return false
}

// BalancerOf returns p as a Balancer. If it is none, every call returns Invalid.
func BalancerOf(p Provider) Balancer {
	switch p := p.(type) {
	case Balancer:
		return p
	case broken:
		return noBalancer{p.unknown()}
	}
	return noBalancer{NoBalancers()}
}

// NoBalancers returns the error of a provider that is no Balancer.
func NoBalancers() error { return Errorf(Invalid, "the provider has no load balancers") }

type noBalancer struct{ err error }

func (n noBalancer) Targets(context.Context, *provisionrv1.LoadBalancer, []*provisionrv1.BalancerTarget) (*provisionrv1.BalancerReport, error) {
	return nil, n.err
}

func (n noBalancer) ChangeTarget(context.Context, *provisionrv1.LoadBalancer, *provisionrv1.BalancerTarget, provisionrv1.TargetChange) error {
	return n.err
}
