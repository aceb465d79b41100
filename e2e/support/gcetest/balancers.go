package gcetest

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"
)

// drainingTimeout is the connection draining timeout of every backend service.
const drainingTimeout = 3 * time.Second

// Backend is a zonal group behind a backend service.
type Backend struct {
	Zone string
	// Endpoints is the type of a network endpoint group, or "" for an unmanaged instance group.
	Endpoints   string
	DefaultPort int64

	link, service string
	members       map[string]*member // by the instance's name
}

type member struct {
	*instance
	port     int64
	draining bool
}

// balancers is the state of load balancing.
type balancers struct {
	services []*compute.BackendService
	backends []*Backend
}

// balancerPermissions lists the IAM permissions of the load-balancing methods that do not simply need the permission named after the
// method.
var balancerPermissions = map[string][]string{
	"compute.backendServices.getHealth":                    {"compute.backendServices.get"},
	"compute.regionBackendServices.getHealth":              {"compute.regionBackendServices.get"},
	"compute.instanceGroups.listInstances":                 {"compute.instanceGroups.list"},
	"compute.instanceGroups.addInstances":                  {"compute.instanceGroups.update", "compute.instances.use"},
	"compute.instanceGroups.removeInstances":               {"compute.instanceGroups.update", "compute.instances.use"},
	"compute.networkEndpointGroups.listNetworkEndpoints":   {"compute.networkEndpointGroups.get"},
	"compute.networkEndpointGroups.attachNetworkEndpoints": {"compute.networkEndpointGroups.attachNetworkEndpoints", "compute.instances.use"},
}

// AddBackendService creates a backend service. id is NAME for a global service, or REGION/NAME for a regional one.
func (s *Server) AddBackendService(id string, backends ...Backend) {
	region, name := path.Split(id)
	service := &compute.BackendService{Name: name, SelfLink: s.link("global/backendServices/" + name)}
	if region != "" {
		service.Region = s.link(path.Join("regions", region))
		service.SelfLink = service.Region + "/backendServices/" + name
	}
	s.locked(func() {
		for _, b := range backends {
			collection := "networkEndpointGroups"
			if b.Endpoints == "" {
				collection = "instanceGroups"
			}
			b.link = s.link(path.Join("zones", b.Zone, collection, name))
			b.service = service.SelfLink
			b.members = map[string]*member{}
			service.Backends = append(service.Backends, &compute.Backend{Group: b.link})
			s.backends = append(s.backends, &b)
		}
		s.services = append(s.services, service)
	})
}

// SetHealth sets the result of the health checks of the instance ZONE/NAME.
func (s *Server) SetHealth(instance, state string) {
	s.locked(func() { s.byName[instance].health = state })
}

// Serving returns how many members of all backends use the given port and are not draining. Port 0 selects members without a port.
func (s *Server) Serving(port int64) (n int) {
	s.locked(func() {
		for _, b := range s.backends {
			for _, m := range b.currentMembers() {
				if m.port == port && !m.draining {
					n++
				}
			}
		}
	})
	return n
}

// currentMembers removes deleted instances from the group, and returns the remaining members.
func (b *Backend) currentMembers() map[string]*member {
	maps.DeleteFunc(b.members, func(_ string, m *member) bool { return !m.deleted.IsZero() })
	return b.members
}

func backendLink(b *Backend) string { return b.link }

// balancerHandler returns the handler of a load-balancing API method, or nil if id names another method.
func (s *Server) balancerHandler(id string) func(*call) (any, *apiError) {
	switch strings.TrimPrefix(id, "compute.") {
	case "backendServices.get", "regionBackendServices.get":
		return func(c *call) (any, *apiError) {
			return get(s, c, s.services, func(service *compute.BackendService) string { return service.SelfLink })
		}
	case "backendServices.getHealth", "regionBackendServices.getHealth":
		return s.groupHealth
	case "networkEndpointGroups.get":
		return s.withBackend(func(_ *call, b *Backend) (any, *apiError) {
			return &compute.NetworkEndpointGroup{SelfLink: b.link, NetworkEndpointType: b.Endpoints, DefaultPort: b.DefaultPort}, nil
		})
	case "networkEndpointGroups.listNetworkEndpoints", "instanceGroups.listInstances":
		return s.withBackend(s.listMembers)
	case "networkEndpointGroups.attachNetworkEndpoints", "instanceGroups.addInstances":
		return s.withBackend(s.addMember)
	case "networkEndpointGroups.detachNetworkEndpoints", "instanceGroups.removeInstances":
		return s.withBackend(s.removeMember)
	}
	return nil
}

// resourceLink returns the self link of the call's resource, without a trailing custom verb such as /getHealth.
func (s *Server) resourceLink(c *call) string {
	url := strings.TrimPrefix(c.url, s.model.basePath)
	if c.method.HTTPMethod == "POST" {
		url = path.Dir(url)
	}
	return s.link(url)
}

func (s *Server) withBackend(handle func(*call, *Backend) (any, *apiError)) func(*call) (any, *apiError) {
	return func(c *call) (any, *apiError) {
		if b, ok := find(s.backends, s.resourceLink(c), backendLink); ok {
			return handle(c, b)
		}
		return nil, notFound(s.resourceLink(c))
	}
}

func (s *Server) groupHealth(c *call) (any, *apiError) {
	var request compute.ResourceGroupReference
	if apiErr := c.decode(&request); apiErr != nil {
		return nil, apiErr
	}
	b, ok := find(s.backends, s.link(request.Group), backendLink)
	if !ok || b.service != s.resourceLink(c) {
		return nil, invalid("resource.group", "'%s' is no backend of the service", request.Group)
	}
	answer := new(compute.BackendServiceGroupHealth)
	for _, m := range b.currentMembers() {
		if m.health != "" {
			answer.HealthStatus = append(answer.HealthStatus, &compute.HealthStatus{Instance: m.SelfLink, HealthState: m.health})
		}
	}
	return answer, nil
}

// listMembers lists a group's members, one per page.
func (s *Server) listMembers(c *call, b *Backend) (any, *apiError) {
	var request compute.NetworkEndpointGroupsListEndpointsRequest
	if apiErr := c.decode(&request); apiErr != nil {
		return nil, apiErr
	}
	for _, name := range slices.Sorted(maps.Keys(b.currentMembers())) {
		if name <= c.query.Get("pageToken") {
			continue
		}
		var item any = &compute.InstanceWithNamedPorts{Instance: b.members[name].SelfLink}
		if b.Endpoints != "" {
			item = b.endpoint(b.members[name], request.HealthStatus == "SHOW")
		}
		return map[string]any{"items": []any{item}, "nextPageToken": name}, nil
	}
	return map[string]any{}, nil
}

// endpoint describes a member of a network endpoint group. Its health also has an entry for an unrelated service, which is always
// HEALTHY.
func (b *Backend) endpoint(m *member, withHealth bool) *compute.NetworkEndpointWithHealthStatus {
	item := &compute.NetworkEndpointWithHealthStatus{
		NetworkEndpoint: &compute.NetworkEndpoint{Instance: m.Name, IpAddress: m.NetworkInterfaces[0].NetworkIP, Port: m.port},
	}
	state := cmp.Or(m.health, "UNKNOWN")
	if m.draining {
		state = "DRAINING"
	}
	if withHealth {
		item.Healths = []*compute.HealthStatusForNetworkEndpoint{
			{BackendService: &compute.BackendServiceReference{BackendService: b.service + "-other"}, HealthState: "HEALTHY"},
			{BackendService: &compute.BackendServiceReference{BackendService: b.service}, HealthState: state},
		}
	}
	return item
}

// namedMember returns the single instance or endpoint that the request's body names.
func (s *Server) namedMember(c *call, b *Backend) (*member, *apiError) {
	var request struct {
		Instances        []compute.InstanceReference
		NetworkEndpoints []compute.NetworkEndpoint
	}
	if apiErr := c.decode(&request); apiErr != nil {
		return nil, apiErr
	}
	m, prefix := new(member), s.link("zones/"+b.Zone+"/instances/")
	var name string
	switch {
	case len(request.Instances) == 1:
		name = strings.TrimPrefix(s.link(request.Instances[0].Instance), prefix)
	case len(request.NetworkEndpoints) == 1:
		name, m.port = request.NetworkEndpoints[0].Instance, cmp.Or(request.NetworkEndpoints[0].Port, b.DefaultPort)
	}
	if m.instance = s.byName[b.Zone+"/"+name]; m.instance == nil {
		return nil, notFound(prefix + name)
	}
	if (m.port != 0) != (b.Endpoints == "GCE_VM_IP_PORT") {
		return nil, invalid("resource.networkEndpoints[0].port", "'%d' does not suit the type of the group", m.port)
	}
	return m, nil
}

func (s *Server) addMember(c *call, b *Backend) (any, *apiError) {
	m, apiErr := s.namedMember(c, b)
	if apiErr != nil {
		return nil, apiErr
	}
	if b.currentMembers()[m.Name] != nil {
		return nil, errorf(400, "memberAlreadyExists", "The resource '%s' is already a member", m.Name)
	}
	o := s.startOperation(c.now, path.Base(c.url), c.scope(), b.link, 0, "")
	o.finish = func(time.Time) *opError {
		b.members[m.Name] = m
		return nil
	}
	return o.Operation, nil
}

// removeMember starts to remove a member, which stays listed until its connections have drained (API reference of
// instanceGroups.removeInstances).
func (s *Server) removeMember(c *call, b *Backend) (any, *apiError) {
	named, apiErr := s.namedMember(c, b)
	if apiErr != nil {
		return nil, apiErr
	}
	m := b.currentMembers()[named.Name]
	switch {
	case m == nil || m.port != named.port:
		return nil, errorf(400, "memberNotFound", "The resource '%s' is not a member", named.Name)
	case m.draining:
		return nil, errorf(400, "resourceNotReady", "The resource '%s' is not ready", b.link)
	}
	m.draining = true
	o := s.startOperation(c.now, path.Base(c.url), c.scope(), b.link, 0, "")
	o.doneAt = o.doneAt.Add(drainingTimeout)
	o.finish = func(time.Time) *opError {
		delete(b.members, m.Name)
		return nil
	}
	return o.Operation, nil
}
