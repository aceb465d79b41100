package plan

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/routes"
)

// describeRoutes adds to the changes how the pools that are in several places are reached. It returns an error for the first that would not
// be.
func (r *Plan) describeRoutes(changes []*provisionrv1.Change) (refusal error) {
	changes = slices.DeleteFunc(slices.Clone(changes), func(c *provisionrv1.Change) bool {
		return c.Action == None || c.Kind != "Pool" && c.Kind != "Network" && c.Kind != "Vpn"
	})
	if len(changes) == 0 {
		return nil
	}
	for _, c := range changes {
		r.warnOfUnknownNetworks(c)
	}
	for _, v := range routes.Judge(r.Before, r.After) {
		i := slices.IndexFunc(changes, func(c *provisionrv1.Change) bool { return c.Kind == "Pool" && c.Name == v.From.Pool })
		if i < 0 {
			i = slices.IndexFunc(changes, func(c *provisionrv1.Change) bool { return c.Kind == "Pool" && c.Name == v.To.Pool })
		}
		c, from, to := changes[max(i, 0)], r.end(v.From), r.end(v.To)
		switch {
		case !v.Exists:
			why := fmt.Sprintf("%s could not reach %s: %s", from, to, v.How)
			c.Errors = distinct(append(c.Errors, why+": "+v.Remedy))
			if refusal == nil {
				refusal = errs.New(errs.Invalid, "cannot apply: %s", why).WithHint("%s", v.Remedy)
			}
		case i >= 0:
			c.Moves = append(c.Moves, detail(c, fmt.Sprintf("%s reaches %s %s", from, to, v.How)))
		}
	}
	return refusal
}

// end names an end of a verdict.
func (r *Plan) end(e routes.End) string {
	switch {
	case e.Pool == "":
		return "the servers"
	case !r.Sees(e.Pool):
		return "another pool"
	}
	return fmt.Sprintf("pool %s in network %s", e.Pool, e.At.Network)
}

// warnOfUnknownNetworks warns of names that have no effect. They are no error, so that the network of a finished move can be deleted.
func (r *Plan) warnOfUnknownNetworks(c *provisionrv1.Change) {
	o := r.After.Object(c.Kind, c.Name)
	for _, name := range slices.Concat(o.GetNetwork().GetSpec().GetRoutedTo(), o.GetVpn().GetSpec().GetNetworks()) {
		if r.After.Network(name) == nil {
			c.Warnings = append(c.Warnings, fmt.Sprintf("it names network %s, which does not exist", name))
		}
	}
}
