package gce

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

var _ provider.Balancer = (*Provider)(nil)

// removalWait is how long to wait for a removal's operation, to detect an early failure. Waiting until it is done could take as long as
// connection draining.
const removalWait = 2 * time.Second

// backend is a backend service's network endpoint group or instance group in one zone.
type backend struct {
	connected
	service          *compute.BackendService
	zone, name, link string
	// port is the port that the pool's manifest sets, or 0.
	port int64
}

// member is an instance in a backend.
type member struct {
	// health is the API's health state, such as "HEALTHY", or "" if there is no health check result.
	health string
	// endpoint is nil in an instance group.
	endpoint *compute.NetworkEndpoint
}

// Targets implements provider.Balancer. It reports the health of the machines that are in a backend service. The report does not set
// ShowsDraining, because instance groups have no draining state, and Google does not guarantee that an endpoint stays listed while it
// drains.
func (p *Provider) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	backends, err := p.backends(ctx, group)
	if err != nil {
		return nil, err
	}
	byInstance := map[string]member{}
	for _, b := range backends {
		if len(machines) > 0 && !slices.ContainsFunc(machines, b.inZone) {
			continue // Skip zones without machines, so that an outage there does not fail the call.
		}
		members, err := b.members(ctx)
		if err != nil {
			return nil, err
		}
		for name, m := range members {
			byInstance[b.zone+"/"+name] = m
		}
	}
	report := &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{}}
	for _, machine := range machines {
		if m, ok := byInstance[machine.GetProviderId()]; ok {
			report.Targets[machine.GetMachineId()] = m.target()
		}
	}
	return report, nil
}

func (m member) target() *provisionrv1.BalancerReport_Target {
	target := &provisionrv1.BalancerReport_Target{State: provisionrv1.Membership_STATE_UNHEALTHY}
	switch m.health {
	case "HEALTHY":
		target.State = provisionrv1.Membership_STATE_HEALTHY
	case "DRAINING":
		target.State = provisionrv1.Membership_STATE_DRAINING
	case "", "UNKNOWN":
		target.Detail = "no health check has a result yet"
	}
	return target
}

// ChangeTarget implements provider.Balancer. It adds the machine to the backend in its zone, or removes it. A removal drains
// connections if the backend service has a draining timeout.
func (p *Provider) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	backends, err := p.backends(ctx, group)
	if err != nil {
		return err
	}
	add := change == provisionrv1.TargetChange_TARGET_CHANGE_ADD
	zone, instance, _ := splitID(machine.GetProviderId())
	for _, b := range backends {
		if b.zone == zone {
			return b.setMember(ctx, instance, add)
		}
	}
	if add {
		return provider.Errorf(provider.Invalid,
			"gce: backend service %s has no backend in zone %s: add one, or leave the zone out of placement.zones", group.GetName(), zone)
	}
	return nil
}

// setMember puts an instance into a backend or takes it out.
func (b backend) setMember(ctx context.Context, instance string, add bool) error {
	members, err := b.members(ctx)
	if err != nil {
		return err
	}
	m, listed := members[instance]
	draining := m.health == "DRAINING"
	verb := "change instance " + instance + " in " + b.String()
	var o *compute.Operation
	switch {
	case add && draining:
		return provider.Errorf(provider.Held, "gce: instance %s is still draining from %s", instance, b)
	case add == listed, draining: // already in the wanted state, or already being removed
		return nil
	case add:
		o, err = b.add(ctx, instance)
	default:
		o, err = b.remove(ctx, instance, m.endpoint)
	}
	switch {
	case hasReason(err, http.StatusBadRequest, "resourceNotReady"):
		return provider.Errorf(provider.Held, "%w", b.classify(verb, err))
	case err != nil, add:
		return b.awaitSuccess(ctx, verb, b.zone, o, err)
	}
	waitCtx, cancel := context.WithTimeout(ctx, removalWait)
	defer cancel()
	if o, err = b.awaitOperation(waitCtx, verb, b.zone, o); err != nil {
		return nil // The removal was accepted. A later call of Targets shows whether it succeeded.
	}
	return operationError(verb, o)
}

// backendService reads the global service NAME, or the regional one REGION/NAME.
func (p connected) backendService(ctx context.Context, given string) (service *compute.BackendService, err error) {
	syntaxHint := "write a global one as NAME, and a regional one as " + p.region + "/NAME"
	name, regional := strings.CutPrefix(given, p.region+"/")
	switch {
	case !validName.MatchString(name):
		return nil, provider.Errorf(provider.Invalid, "gce: %q names no backend service: %s", given, syntaxHint)
	case regional:
		service, err = p.api.RegionBackendServices.Get(p.project, p.region, name).Context(ctx).Do()
	default:
		service, err = p.api.BackendServices.Get(p.project, name).Context(ctx).Do()
	}
	if isNotFound(err, "backendServices/"+name) {
		return nil, provider.Errorf(provider.NotFound, "gce: project %s has no backend service %s: create it; %s", p.project, given, syntaxHint)
	}
	return service, provider.InvalidIfMissing(p.classify("read backend service "+given, err))
}

// backends returns a service's backends in the zones of the region.
func (p *Provider) backends(ctx context.Context, group *provisionrv1.LoadBalancer) (all []backend, err error) {
	cloud, err := p.open(ctx)
	if err != nil {
		return nil, err
	}
	service, err := cloud.backendService(ctx, group.GetName())
	if err != nil {
		return nil, err
	}
	for _, b := range service.Backends {
		_, rest, _ := strings.Cut(b.Group, "/zones/")
		zone, _, _ := strings.Cut(rest, "/")
		if !strings.HasPrefix(zone, p.region+"-") {
			continue
		}
		if slices.ContainsFunc(all, func(other backend) bool { return other.zone == zone }) {
			return nil, provider.Errorf(provider.Invalid,
				"gce: backend service %s has several backends in zone %s: keep only the one for the machines", group.GetName(), zone)
		}
		all = append(all, backend{
			connected: cloud, service: service, zone: zone, name: baseName(b.Group), link: b.Group, port: int64(group.GetPort()),
		})
	}
	if len(all) == 0 {
		return nil, provider.Errorf(provider.Invalid, "gce: backend service %s has no backend in a zone of %s: "+
			"add a network endpoint group or an unmanaged instance group for each zone of the pool", group.GetName(), p.region)
	}
	return all, nil
}

// members returns a backend's instances by name.
func (b backend) members(ctx context.Context) (map[string]member, error) {
	read := b.instanceGroupMembers
	if b.isEndpointGroup() {
		read = b.endpointGroupMembers
	}
	members, err := read(ctx)
	return members, provider.Reclassify(b.classify("read "+b.String(), err), provider.Unknown, provider.NotFound)
}

func (b backend) String() string {
	return "group " + b.zone + "/" + b.name + " of backend service " + b.service.Name
}

func (b backend) isEndpointGroup() bool { return strings.Contains(b.link, "/networkEndpointGroups/") }

func (b backend) inZone(m *provisionrv1.BalancerTarget) bool {
	return strings.HasPrefix(m.GetProviderId(), b.zone+"/")
}

func (b backend) endpointGroupMembers(ctx context.Context) (map[string]member, error) {
	group, err := b.api.NetworkEndpointGroups.Get(b.project, b.zone, b.name).Context(ctx).Do()
	if err != nil {
		return nil, err
	}
	port := cmp.Or(b.port, group.DefaultPort)
	switch kind := group.NetworkEndpointType; {
	case kind != "GCE_VM_IP" && kind != "GCE_VM_IP_PORT":
		return nil, provider.Errorf(provider.Invalid, "gce: %s has the type %s: use GCE_VM_IP_PORT or GCE_VM_IP", b, kind)
	case kind == "GCE_VM_IP" && port != 0:
		return nil, provider.Errorf(provider.Invalid, "gce: the endpoints of %s have no ports: remove port", b)
	case kind == "GCE_VM_IP_PORT" && port == 0:
		return nil, provider.Errorf(provider.Invalid, "gce: %s has no default port: set port", b)
	}
	members := map[string]member{}
	withHealth := &compute.NetworkEndpointGroupsListEndpointsRequest{HealthStatus: "SHOW"}
	list := b.api.NetworkEndpointGroups.ListNetworkEndpoints(b.project, b.zone, b.name, withHealth)
	return members, list.Pages(ctx, func(page *compute.NetworkEndpointGroupsListNetworkEndpoints) error {
		for _, item := range page.Items {
			if e := item.NetworkEndpoint; e != nil && cmp.Or(e.Port, group.DefaultPort) == port {
				members[baseName(e.Instance)] = member{health: b.healthIn(item.Healths), endpoint: e}
			}
		}
		return nil
	})
}

// healthIn returns the health state that this backend service reports, because other services may use the same group.
func (b backend) healthIn(results []*compute.HealthStatusForNetworkEndpoint) string {
	for _, h := range results {
		if h.BackendService != nil && resourcePath(h.BackendService.BackendService) == resourcePath(b.service.SelfLink) {
			return h.HealthState
		}
	}
	return ""
}

func (b backend) instanceGroupMembers(ctx context.Context) (map[string]member, error) {
	if b.port != 0 {
		return nil, provider.Errorf(provider.Invalid, "gce: %s is an instance group, which sets the port itself: remove port", b)
	}
	members := map[string]member{}
	list := b.api.InstanceGroups.ListInstances(b.project, b.zone, b.name, &compute.InstanceGroupsListInstancesRequest{})
	err := list.Pages(ctx, func(page *compute.InstanceGroupsListInstances) error {
		for _, item := range page.Items {
			members[baseName(item.Instance)] = member{}
		}
		return nil
	})
	if err != nil || len(members) == 0 {
		return nil, err
	}
	results, err := b.health(ctx)
	if err != nil {
		return nil, err
	}
	for _, h := range results.HealthStatus {
		// An instance may have a result for each port or forwarding rule. It is unhealthy if any of them is.
		if m, ok := members[baseName(h.Instance)]; ok && m.health != "UNHEALTHY" {
			members[baseName(h.Instance)] = member{health: h.HealthState}
		}
	}
	return members, nil
}

func (b backend) health(ctx context.Context) (*compute.BackendServiceGroupHealth, error) {
	group := &compute.ResourceGroupReference{Group: b.link}
	if b.service.Region != "" {
		return b.api.RegionBackendServices.GetHealth(b.project, baseName(b.service.Region), b.service.Name, group).Context(ctx).Do()
	}
	return b.api.BackendServices.GetHealth(b.project, b.service.Name, group).Context(ctx).Do()
}

func (b backend) add(ctx context.Context, instance string) (*compute.Operation, error) {
	if b.isEndpointGroup() {
		endpoint := &compute.NetworkEndpoint{Instance: instance, Port: b.port}
		request := &compute.NetworkEndpointGroupsAttachEndpointsRequest{NetworkEndpoints: []*compute.NetworkEndpoint{endpoint}}
		return b.api.NetworkEndpointGroups.AttachNetworkEndpoints(b.project, b.zone, b.name, request).Context(ctx).Do()
	}
	request := &compute.InstanceGroupsAddInstancesRequest{Instances: b.instanceRefs(instance)}
	return b.api.InstanceGroups.AddInstances(b.project, b.zone, b.name, request).Context(ctx).Do()
}

func (b backend) remove(ctx context.Context, instance string, endpoint *compute.NetworkEndpoint) (*compute.Operation, error) {
	if b.isEndpointGroup() {
		request := &compute.NetworkEndpointGroupsDetachEndpointsRequest{NetworkEndpoints: []*compute.NetworkEndpoint{endpoint}}
		return b.api.NetworkEndpointGroups.DetachNetworkEndpoints(b.project, b.zone, b.name, request).Context(ctx).Do()
	}
	request := &compute.InstanceGroupsRemoveInstancesRequest{Instances: b.instanceRefs(instance)}
	return b.api.InstanceGroups.RemoveInstances(b.project, b.zone, b.name, request).Context(ctx).Do()
}

func (b backend) instanceRefs(instance string) []*compute.InstanceReference {
	return []*compute.InstanceReference{{Instance: "projects/" + b.project + "/zones/" + b.zone + "/instances/" + instance}}
}
