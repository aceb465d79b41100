package azure

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

var _ provider.Balancer = (*Provider)(nil)

// adminDown stops new connections, and keeps established TCP connections ("Administrative State in Azure Load Balancer").
const adminDown = armnetwork.LoadBalancerBackendAddressAdminStateDown

// backendPool is an IP-based backend pool of an Azure load balancer. A machine's entry is named after its VM, which distinguishes the
// machine from a later machine with the same address.
type backendPool struct {
	armnetwork.BackendAddressPool
	resourceGroup, balancer, name string
}

func (b backendPool) String() string { return "backend pool " + b.balancer + "/" + b.name }

// entryOf returns a machine's entry, or nil.
func (b backendPool) entryOf(m *provisionrv1.BalancerTarget) *armnetwork.LoadBalancerBackendAddress {
	for _, entry := range b.Properties.LoadBalancerBackendAddresses {
		if strings.EqualFold(deref(deref(entry).Name), nameOf(m.GetMachineId())) && entry.Properties != nil {
			return entry
		}
	}
	return nil
}

// parseBackendPool parses BALANCER/POOL or RESOURCEGROUP/BALANCER/POOL.
func (p *Provider) parseBackendPool(group *provisionrv1.LoadBalancer) (b backendPool, err error) {
	parts := strings.Split(group.GetName(), "/")
	if len(parts) == 2 {
		parts = slices.Insert(parts, 0, p.resourceGroup)
	}
	if len(parts) != 3 || slices.Contains(parts, "") {
		return b, invalid("%q names no backend pool: write BALANCER/POOL or RESOURCEGROUP/BALANCER/POOL", group.GetName())
	}
	b.resourceGroup, b.balancer, b.name = parts[0], parts[1], parts[2]
	if group.GetPort() != 0 {
		return b, invalid("the rules of %s set the ports: remove port", b)
	}
	return b, nil
}

// readBackendPool fetches the backend pool that group names. It returns Invalid if the pool contains interfaces instead of addresses.
func (p *Provider) readBackendPool(ctx context.Context, group *provisionrv1.LoadBalancer) (b backendPool, err error) {
	if b, err = p.parseBackendPool(group); err != nil {
		return b, err
	}
	got, err := p.backendPools.Get(ctx, b.resourceGroup, b.balancer, b.name, nil)
	responseErr, _ := errors.AsType[*azcore.ResponseError](err)
	switch err = classify("read "+b.String(), err); {
	case notFound(err), deref(responseErr).ErrorCode == "ResourceGroupNotFound":
		return b, provider.Errorf(provider.NotFound,
			"azure: resource group %s has no %s: create it, or name one that `az network lb address-pool list` shows", b.resourceGroup, b)
	case err != nil:
		return b, err
	case got.Properties == nil || got.Etag == nil:
		return b, provider.Errorf(provider.Unknown, "azure: cannot read %s: the answer is incomplete", b)
	}
	for _, entry := range derefAll(got.Properties.LoadBalancerBackendAddresses) {
		if deref(deref(entry.Properties).IPAddress) == "" {
			return b, invalid("%s has network interfaces, which Azure does not mix with addresses: name an empty or IP-based pool", b)
		}
	}
	b.BackendAddressPool = got.BackendAddressPool
	return b, nil
}

// Targets implements provider.Balancer. Without machines, it only validates the backend pool and its rules. Azure does not report
// whether a machine still has connections.
func (p *Provider) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	pool, err := p.readBackendPool(ctx, group)
	if err != nil {
		return nil, err
	}
	report := &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{}}
	if len(machines) == 0 {
		return report, p.checkBalancingRules(ctx, pool)
	}
	serving := map[string]*provisionrv1.BalancerReport_Target{} // by address
	for _, m := range machines {
		entry := pool.entryOf(m)
		if entry == nil {
			continue
		}
		target := &provisionrv1.BalancerReport_Target{State: provisionrv1.Membership_STATE_HEALTHY}
		switch {
		case deref(entry.Properties.AdminState) == adminDown:
			target.State = provisionrv1.Membership_STATE_DRAINING
		case len(pool.Properties.LoadBalancingRules) == 0:
			target.State, target.Detail = provisionrv1.Membership_STATE_UNHEALTHY, "no load-balancing rule uses the pool"
		default:
			serving[deref(entry.Properties.IPAddress)] = target
		}
		report.Targets[m.GetMachineId()] = target
	}
	if err := p.markUnhealthy(ctx, pool, serving); err != nil {
		return nil, provider.Uncertain(err)
	}
	return report, nil
}

// markUnhealthy marks the targets, given by address, that do not pass the probe of every rule ("Manage Azure Load Balancer health status").
func (p *Provider) markUnhealthy(ctx context.Context, pool backendPool, targets map[string]*provisionrv1.BalancerReport_Target) error {
	if len(targets) == 0 {
		return nil
	}
	for _, ref := range derefAll(pool.Properties.LoadBalancingRules) {
		name := baseName(deref(ref.ID))
		poller, err := p.balancingRules.BeginHealth(ctx, pool.resourceGroup, pool.balancer, name, nil)
		health, err := awaitResult(ctx, "read the health of "+pool.String(), poller, err)
		if err != nil {
			return err
		}
		results := map[string]armnetwork.LoadBalancerHealthPerRulePerBackendAddress{}
		for _, result := range derefAll(health.LoadBalancerBackendAddresses) {
			results[deref(result.IPAddress)] = result
		}
		for address, target := range targets {
			state, reason := deref(results[address].State), deref(results[address].Reason)
			// A probe can be configured to report all machines as up when all of them fail it.
			if !strings.EqualFold(state, "Up") || reason == "Up_Probe_AllDownIsUp" {
				target.State = provisionrv1.Membership_STATE_UNHEALTHY
				target.Detail = "rule " + name + ": " + cmp.Or(reason, "no result yet")
			}
		}
	}
	return nil
}

// checkBalancingRules verifies that each rule of a backend pool has a health probe, and that the credentials may read the probe's
// results. It does not wait for the results, which can take minutes.
func (p *Provider) checkBalancingRules(ctx context.Context, pool backendPool) error {
	for _, ref := range derefAll(pool.Properties.LoadBalancingRules) {
		name := baseName(deref(ref.ID))
		got, err := p.balancingRules.Get(ctx, pool.resourceGroup, pool.balancer, name, nil)
		if err != nil {
			return provider.Uncertain(classify("read rule "+name+" of "+pool.String(), err))
		}
		if deref(got.Properties).Probe == nil {
			return invalid("rule %s of %s has no health probe, without which Azure neither drains nor tells health: add one", name, pool)
		}
		poller, err := p.balancingRules.BeginHealth(ctx, pool.resourceGroup, pool.balancer, name, nil)
		if err == nil {
			_, err = poller.Poll(ctx)
		}
		if err == nil && poller.Done() {
			_, err = poller.Result(ctx)
		}
		if httpStatusOf(err) == http.StatusForbidden {
			return classify("read the health of "+pool.String(), err)
		}
	}
	return nil
}

// ChangeTarget implements provider.Balancer. Azure can only write a backend pool as a whole, so the write is conditional on the pool's
// ETag, to avoid overwriting concurrent changes to other entries.
func (p *Provider) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	pool, err := p.readBackendPool(ctx, group)
	if err != nil {
		return err
	}
	busy := provider.Errorf(provider.Held, "azure: another change of %s is under way", pool)
	if deref(pool.Properties.ProvisioningState) == armnetwork.ProvisioningStateUpdating {
		return busy
	}
	if changed, err := pool.edit(machine, change); !changed {
		return err
	}
	ifUnchanged := policy.WithHTTPHeader(ctx, http.Header{"If-Match": {*pool.Etag}})
	poller, err := p.backendPools.BeginCreateOrUpdate(ifUnchanged, pool.resourceGroup, pool.balancer, pool.name, pool.BackendAddressPool, nil)
	responseErr, _ := errors.AsType[*azcore.ResponseError](err)
	if httpStatusOf(err) == http.StatusPreconditionFailed || deref(responseErr).ErrorCode == "AnotherOperationInProgress" {
		return busy
	}
	_, err = awaitResult(ctx, "write "+pool.String(), poller, err)
	return err
}

// edit adds, drains or removes a machine's entry in the in-memory copy of the pool, and reports whether the pool changed.
func (b backendPool) edit(m *provisionrv1.BalancerTarget, change provisionrv1.TargetChange) (changed bool, err error) {
	entry, all := b.entryOf(m), b.Properties.LoadBalancerBackendAddresses
	switch {
	case entry == nil && change == provisionrv1.TargetChange_TARGET_CHANGE_ADD:
		err := b.add(m)
		return err == nil, err
	case entry == nil:
		return false, nil
	case change == provisionrv1.TargetChange_TARGET_CHANGE_REMOVE:
		i := slices.Index(all, entry)
		b.Properties.LoadBalancerBackendAddresses = slices.Delete(all, i, i+1)
		return true, nil
	}
	wanted := armnetwork.LoadBalancerBackendAddressAdminStateNone
	if change == provisionrv1.TargetChange_TARGET_CHANGE_DRAIN {
		wanted = adminDown
	}
	changed = deref(entry.Properties.AdminState) != wanted
	entry.Properties.AdminState = &wanted
	return changed, nil
}

func (b backendPool) add(m *provisionrv1.BalancerTarget) error {
	for _, other := range derefAll(b.Properties.LoadBalancerBackendAddresses) {
		if deref(other.Properties.IPAddress) == m.GetAddress() {
			return provider.Errorf(provider.Held, "azure: %s has the address %s in its entry %s: "+
				"remove that, unless it is draining", b, m.GetAddress(), deref(other.Name))
		}
	}
	properties := &armnetwork.LoadBalancerBackendAddressPropertiesFormat{IPAddress: new(m.GetAddress())}
	// Either the pool names the virtual network, or each entry does.
	if b.Properties.VirtualNetwork == nil {
		network, _, _ := strings.Cut(m.GetSubnet(), "/subnets/")
		properties.VirtualNetwork = &armnetwork.SubResource{ID: &network}
	}
	entry := &armnetwork.LoadBalancerBackendAddress{Name: new(nameOf(m.GetMachineId())), Properties: properties}
	b.Properties.LoadBalancerBackendAddresses = append(b.Properties.LoadBalancerBackendAddresses, entry)
	return nil
}
