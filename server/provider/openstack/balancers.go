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

// balancerPool is a backend pool in Octavia, OpenStack's load balancer service.
type balancerPool struct {
	api       *gophercloud.ServiceClient
	id        string
	monitored bool
	// members contains the pool's members that use the requested port, by name.
	members map[string]pools.Member
}

// memberName returns the name of a machine's pool member. Members are identified by name, because a later machine may reuse the
// address.
func memberName(m *provisionrv1.BalancerTarget) string { return "provisionr-" + m.GetMachineId() }

// Targets implements provider.Balancer. Octavia does not report whether a member still has connections.
func (p *Provider) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	pool, err := p.readBalancerPool(ctx, group)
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

// ChangeTarget implements provider.Balancer. It drains a member by setting its weight to 0, which stops new connections and keeps
// existing connections open.
func (p *Provider) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	pool, err := p.readBalancerPool(ctx, group)
	if err != nil {
		return err
	}
	member, listed := pool.members[memberName(machine)]
	setWeight := func(weight int) error {
		return pools.UpdateMember(ctx, pool.api, pool.id, member.ID, pools.UpdateMemberOpts{Weight: &weight}).Err
	}
	switch add := change == provisionrv1.TargetChange_TARGET_CHANGE_ADD; {
	case add && !listed:
		err = pools.CreateMember(ctx, pool.api, pool.id, pools.CreateMemberOpts{
			Name: memberName(machine), Address: machine.GetAddress(), ProtocolPort: int(group.GetPort()), SubnetID: machine.GetSubnet(),
		}).Err
	case add && member.Weight == 0:
		err = setWeight(1)
	case add, !listed: // already in the requested state
	case change == provisionrv1.TargetChange_TARGET_CHANGE_REMOVE:
		err = pools.DeleteMember(ctx, pool.api, pool.id, member.ID).Err
	case member.Weight != 0:
		err = setWeight(0)
	}
	return balancerError(err, "changing member "+memberName(machine)+" of load balancer pool "+group.GetName())
}

// readBalancerPool fetches the project's Octavia pool that group identifies by name or ID, and its members.
func (p *Provider) readBalancerPool(ctx context.Context, group *provisionrv1.LoadBalancer) (b balancerPool, err error) {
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
	found, err := allPages(ctx, pools.List(b.api, pools.ListOpts{Name: name, ProjectID: s.project}), pools.ExtractPools)
	if err == nil && len(found) == 0 {
		found, err = allPages(ctx, pools.List(b.api, pools.ListOpts{ID: name, ProjectID: s.project}), pools.ExtractPools)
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
	b.id = pool.ID
	b.monitored = pool.MonitorID != ""
	b.members = map[string]pools.Member{}
	members, err := allPages(ctx, pools.ListMembers(b.api, b.id, nil), pools.ExtractMembers)
	for _, m := range members {
		if m.ProtocolPort == int(group.GetPort()) {
			b.members[m.Name] = m
		}
	}
	return b, balancerError(err, "listing the members of load balancer pool "+name)
}

// octavia returns a client for the load balancer API. Discovering the API takes a request, which is made here rather than at login so
// that its failure cannot block launches.
func (s *session) octavia(ctx context.Context) (*gophercloud.ServiceClient, error) {
	return provider.Cached(ctx, &s.cache, "octavia", cacheTTL, func() (*gophercloud.ServiceClient, error) {
		api, err := openstack.NewLoadBalancerV2(s.compute.ProviderClient, s.endpoint)
		if err != nil {
			return nil, endpointError(s.compute.ProviderClient, "load-balancer", s.endpoint, err)
		}
		return api, nil
	})
}

// balancerError classifies an Octavia error. A 404 becomes Unknown, because it may come from a proxy or refer to a subnet, and so does
// not prove that the pool is gone.
func balancerError(err error, doing string) error {
	failed := classify(err, doing)
	switch {
	case statusCode(err) == http.StatusConflict: // The balancer is applying a change, or another member has the address.
		return provider.Errorf(provider.Held, "%w", failed)
	case statusCode(err) == http.StatusForbidden && provider.KindOf(failed) == provider.Unauthorized:
		return provider.Errorf(provider.Unauthorized, "%w; give the user the role load-balancer_member in the project", failed)
	}
	return provider.Reclassify(failed, provider.Unknown, provider.NotFound)
}
