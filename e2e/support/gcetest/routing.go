package gcetest

import "google.golang.org/api/compute/v1"

// SetNATs replaces the routers with a single router in Region, which gives the network these Cloud NAT gateways. As at Google, a
// network has no NAT by default.
func (s *Server) SetNATs(network string, nats ...*compute.RouterNat) {
	s.locked(func() {
		s.routers = []*compute.Router{{
			Name: "router", Network: s.link("global/networks/" + network), Nats: nats, SelfLink: s.link("regions/" + Region + "/routers/router"),
		}}
	})
}

// ChangeRoutes changes the routes. At first every network has a default route to the internet.
func (s *Server) ChangeRoutes(change func([]*compute.Route) []*compute.Route) {
	s.locked(func() { s.routes = change(s.routes) })
}

func (s *Server) listRouters(c *call) (any, *apiError) {
	return listUnderPath(s, c, "routerList", s.routers, func(r *compute.Router) string { return r.SelfLink })
}

func (s *Server) listRoutes(c *call) (any, *apiError) {
	return listUnderPath(s, c, "routeList", s.routes, func(r *compute.Route) string { return r.SelfLink })
}
