package hetznertest

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
)

// Balancer is a load balancer.
type Balancer struct {
	schema.LoadBalancer
	// Health contains the results of health checks, by server ID and listening port. A missing entry is reported as "unknown".
	Health map[int64]map[int]string
}

// AddBalancer creates a load balancer in the first network, with services on the ports 80 and 443.
func (p *Project) AddBalancer(name string) *Balancer {
	b := &Balancer{Health: map[int64]map[int]string{}, LoadBalancer: schema.LoadBalancer{
		ID: p.NewID(), Name: name, PrivateNet: []schema.LoadBalancerPrivateNet{{Network: p.Networks[0].ID}},
		Services: []schema.LoadBalancerService{{ListenPort: 80}, {ListenPort: 443}},
	}}
	p.balancers[b.ID] = b
	return b
}

func targetsServer(server int64) func(schema.LoadBalancerTarget) bool {
	return func(t schema.LoadBalancerTarget) bool { return t.Server != nil && t.Server.ID == server }
}

func (s *Server) listBalancers(r *http.Request) (any, *apiError) {
	var found []schema.LoadBalancer
	for _, b := range sortedByID(s.balancers) {
		for i, t := range b.Targets {
			if t.Server != nil {
				b.Targets[i].HealthStatus = b.healthOf(t.Server.ID)
			}
		}
		if name := r.URL.Query().Get("name"); name == "" || name == b.Name {
			found = append(found, b.LoadBalancer)
		}
	}
	return paginate(r, found, "name")
}

func (b *Balancer) healthOf(server int64) (all []schema.LoadBalancerTargetHealthStatus) {
	for _, service := range b.Services {
		port := service.ListenPort
		all = append(all, schema.LoadBalancerTargetHealthStatus{ListenPort: port, Status: cmp.Or(b.Health[server][port], "unknown")})
	}
	return all
}

// idleBalancer returns the load balancer that the request names, and an error if a running action has locked it.
func (s *Server) idleBalancer(r *http.Request) (*Balancer, *apiError) {
	b, missing := byID(r, s.balancers)
	if missing != nil {
		return nil, missing
	}
	return b, s.checkUnlocked(b.ID)
}

func (s *Server) addTarget(r *http.Request) (any, *apiError) {
	request, malformed := decode[schema.LoadBalancerActionAddTargetRequest](r)
	b, busy := s.idleBalancer(r)
	if apiErr := cmp.Or(malformed, busy); apiErr != nil {
		return nil, apiErr
	}
	if request.Type != "server" || request.Server == nil {
		return nil, violation("the target is no server")
	}
	server := s.Servers[request.Server.ID]
	private := request.UsePrivateIP != nil && *request.UsePrivateIP
	switch {
	case server == nil:
		return nil, notFound("server")
	case slices.ContainsFunc(b.Targets, targetsServer(server.ID)):
		return nil, newAPIError(http.StatusConflict, hcloud.ErrorCodeTargetAlreadyDefined, "target is already defined")
	case !private && server.PublicNet.IPv4.ID == 0:
		return nil, newAPIError(http.StatusUnprocessableEntity, hcloud.ErrorCodeMissingIPv4, "server has no public IPv4 address")
	case private && len(b.PrivateNet) == 0:
		return nil, newAPIError(http.StatusUnprocessableEntity, hcloud.ErrorCodeLoadBalancerNotAttachedToNetwork, "balancer has no network")
	case private && !slices.Contains(s.Created[server.ID].Networks, b.PrivateNet[0].Network):
		return nil, newAPIError(http.StatusUnprocessableEntity, hcloud.ErrorCodeServerNotAttachedToNetwork, "server is in another network")
	}
	target := schema.LoadBalancerTarget{Type: "server", Server: &schema.LoadBalancerTargetServer{ID: server.ID}, UsePrivateIP: private}
	action := s.startAction("add_target", b.ID, 1, func(*schema.Action) { b.Targets = append(b.Targets, target) })
	return schema.LoadBalancerActionAddTargetResponse{Action: action}, nil
}

func (s *Server) removeTarget(r *http.Request) (any, *apiError) {
	request, malformed := decode[schema.LoadBalancerActionRemoveTargetRequest](r)
	b, busy := s.idleBalancer(r)
	switch apiErr := cmp.Or(malformed, busy); {
	case apiErr != nil:
		return nil, apiErr
	case request.Type != "server" || request.Server == nil:
		return nil, violation("the target is no server")
	case !slices.ContainsFunc(b.Targets, targetsServer(request.Server.ID)):
		return nil, newAPIError(http.StatusUnprocessableEntity, "load_balancer_target_not_found", "target not found")
	}
	action := s.startAction("remove_target", b.ID, 1, func(*schema.Action) { b.removeServer(request.Server.ID) })
	return schema.LoadBalancerActionRemoveTargetResponse{Action: action}, nil
}

func (b *Balancer) removeServer(server int64) {
	b.Targets = slices.DeleteFunc(b.Targets, targetsServer(server))
}
