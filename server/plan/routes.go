package plan

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/routes"
)

// describeRoutes checks the connectivity of pools that span several providers or networks. It adds each required route to the change of
// the pool at either end, and returns an error for the first route that would be missing.
func (r *Plan) describeRoutes(changes []*provisionrv1.Change) (refusal error) {
	changes = slices.DeleteFunc(slices.Clone(changes), func(c *provisionrv1.Change) bool {
		affectsRoutes := c.Kind == "Pool" || c.Kind == "Network" || c.Kind == "Vpn"
		return c.Action == None || !affectsRoutes
	})
	if len(changes) == 0 {
		return nil
	}
	for _, c := range changes {
		r.warnOfUnknownNetworks(c)
	}
	for _, route := range routes.Judge(r.Before, r.After) {
		i := slices.IndexFunc(changes, func(c *provisionrv1.Change) bool { return c.Kind == "Pool" && c.Name == route.From.Pool })
		if i < 0 {
			i = slices.IndexFunc(changes, func(c *provisionrv1.Change) bool { return c.Kind == "Pool" && c.Name == route.To.Pool })
		}
		c := changes[max(i, 0)] // The first change, if the request contains neither pool.
		from, to := r.formatRouteEnd(route.From), r.formatRouteEnd(route.To)
		switch {
		case !route.Exists:
			why := fmt.Sprintf("%s could not reach %s: %s", from, to, route.How)
			c.Errors = distinct(append(c.Errors, why+": "+route.Remedy))
			if refusal == nil {
				refusal = errs.New(errs.Invalid, "cannot apply: %s", why).WithHint("%s", route.Remedy)
			}
		// An existing route is mentioned only if the request changes one of its two pools.
		case i >= 0:
			c.Moves = append(c.Moves, markAsDetail(c, fmt.Sprintf("%s reaches %s %s", from, to, route.How)))
		}
	}
	return refusal
}

// formatRouteEnd describes one end of a route, without naming a pool that the caller may not see.
func (r *Plan) formatRouteEnd(e routes.End) string {
	switch {
	case e.Pool == "":
		return "the servers"
	case !r.Sees(e.Pool):
		return "another pool"
	}
	return fmt.Sprintf("pool %s in network %s", e.Pool, e.At.Network)
}

// warnOfUnknownNetworks warns if a network or VPN refers to a network that does not exist. This is not an error, so that the old
// network can be deleted after a move.
func (r *Plan) warnOfUnknownNetworks(c *provisionrv1.Change) {
	o := r.After.Object(c.Kind, c.Name)
	for _, name := range slices.Concat(o.GetNetwork().GetSpec().GetRoutedTo(), o.GetVpn().GetSpec().GetNetworks()) {
		if r.After.Network(name) == nil {
			c.Warnings = append(c.Warnings, fmt.Sprintf("it names network %s, which does not exist", name))
		}
	}
}
