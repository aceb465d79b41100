package openstack

import (
	"context"
	"net/http"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/loadbalancer/v2/pools"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

var _ provider.Balancer = (*Provider)(nil)

// balancerPool is a pool of Octavia.
type balancerPool struct {
	api       *gophercloud.ServiceClient
	id        string
	monitored bool
	// members are those with the wanted port, by name.
	members map[string]pools.Member
}

// memberName tells a machine's member from that of its address's next owner.
func memberName(m *provisionrv1.BalancerTarget) string { return "provisionr-" + m.GetMachineId() }

// Targets implements provider.Balancer. Octavia does not tell whether a member still has connections.
func (p *Provider) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	pool, err := p.balancerPool(ctx, group)
	if err != nil {
		return nil, err
	}
	report := &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{}}
	for _, m := range machines {
		if member, ok := pool.members[memberName(m)]; ok {
			report.Targets[m.GetMachineId()] = pool.healthOf(member)
		}
	}
	return report, nil
}

func (b balancerPool) healthOf(m pools.Member) *provisionrv1.BalancerReport_Target {
	target := &provisionrv1.BalancerReport_Target{State: provisionrv1.Membership_STATE_UNHEALTHY}
	switch {
	case m.Weight == 0, m.ProvisioningStatus == "PENDING_DELETE":
		target.State = provisionrv1.Membership_STATE_DRAINING
	case m.ProvisioningStatus != "ACTIVE":
		target.Detail = "provisioning status " + m.ProvisioningStatus
	case m.OperatingStatus == "ONLINE":
		target.State = provisionrv1.Membership_STATE_HEALTHY
	case m.OperatingStatus == "NO_MONITOR" && !b.monitored:
		target.State, target.Detail = provisionrv1.Membership_STATE_HEALTHY, "not checked: the pool has no health monitor"
	default:
		target.Detail = "operating status " + m.OperatingStatus
	}
	return target
}

// ChangeTarget implements provider.Balancer. A member of weight 0 gets no new connections, and keeps those that it has.
func (p *Provider) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	pool, err := p.balancerPool(ctx, group)
	if err != nil {
		return err
	}
	member, listed := pool.members[memberName(machine)]
	weigh := func(weight int) error {
		return pools.UpdateMember(ctx, pool.api, pool.id, member.ID, pools.UpdateMemberOpts{Weight: &weight}).Err
	}
	switch add := change == provisionrv1.TargetChange_TARGET_CHANGE_ADD; {
	case add && !listed:
		err = pools.CreateMember(ctx, pool.api, pool.id, pools.CreateMemberOpts{
			Name: memberName(machine), Address: machine.GetAddress(), ProtocolPort: int(group.GetPort()), SubnetID: machine.GetSubnet(),
		}).Err
	case add && member.Weight == 0:
		err = weigh(1)
	case add, !listed:
	case change == provisionrv1.TargetChange_TARGET_CHANGE_REMOVE:
		err = pools.DeleteMember(ctx, pool.api, pool.id, member.ID).Err
	case member.Weight != 0:
		err = weigh(0)
	}
	return balancerError(err, "changing member "+memberName(machine)+" of load balancer pool "+group.GetName())
}

// balancerPool reads the project's pool with a name or id.
func (p *Provider) balancerPool(ctx context.Context, group *provisionrv1.LoadBalancer) (b balancerPool, err error) {
	name := group.GetName()
	if group.GetPort() == 0 {
		return b, provider.Errorf(provider.Invalid, "openstack: load balancer pool %s has no port of its own: set port", name)
	}
	s, err := p.open(ctx)
	if err == nil {
		b.api, err = s.octavia(ctx)
	}
	if err != nil {
		return b, provider.Reclassify(err, provider.Unknown, provider.NotFound)
	}
	found, err := pages(ctx, pools.List(b.api, pools.ListOpts{Name: name, ProjectID: s.project}), pools.ExtractPools)
	if err == nil && len(found) == 0 {
		found, err = pages(ctx, pools.List(b.api, pools.ListOpts{ID: name, ProjectID: s.project}), pools.ExtractPools)
	}
	if err != nil {
		return b, balancerError(err, "finding load balancer pool "+name)
	}
	if len(found) == 0 {
		return b, provider.Errorf(provider.NotFound, "openstack: the project has no load balancer pool %s: "+
			"create it, or name one that `openstack loadbalancer pool list` shows", name)
	}
	names := func(pool pools.Pool) (string, string) { return pool.ID, pool.Name }
	pool, err := choose("load balancer pool", name, found, names, func(pools.Pool) bool { return true })
	if err != nil {
		return b, err
	}
	b.id, b.monitored, b.members = pool.ID, pool.MonitorID != "", map[string]pools.Member{}
	members, err := pages(ctx, pools.ListMembers(b.api, b.id, nil), pools.ExtractMembers)
	for _, m := range members {
		if m.ProtocolPort == int(group.GetPort()) {
			b.members[m.Name] = m
		}
	}
	return b, balancerError(err, "listing the members of load balancer pool "+name)
}

// octavia finds the API. That takes a call, which is no part of the login so that its failure stops no launch.
func (s *session) octavia(ctx context.Context) (*gophercloud.ServiceClient, error) {
	return provider.Cached(ctx, &s.cache, "octavia", cacheTTL, func() (*gophercloud.ServiceClient, error) {
		api, err := openstack.NewLoadBalancerV2(s.compute.ProviderClient, s.endpoint)
		if err != nil {
			return nil, noEndpoint(s.compute.ProviderClient, "load-balancer", s.endpoint, err)
		}
		return api, nil
	})
}

// balancerError classifies an error of Octavia. A 404 may be a proxy's or concern a subnet, so it does not prove that the pool is gone.
func balancerError(err error, doing string) error {
	failed := fail(err, doing)
	switch {
	case code(err) == http.StatusConflict: // The balancer is applying a change, or another member has the address.
		return provider.Errorf(provider.Held, "%w", failed)
	case code(err) == http.StatusForbidden && provider.KindOf(failed) == provider.Unauthorized:
		return provider.Errorf(provider.Unauthorized, "%w; give the user the role load-balancer_member in the project", failed)
	}
	return provider.Reclassify(failed, provider.Unknown, provider.NotFound)
}
