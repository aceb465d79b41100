package plan

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// refuseUnsigning refuses a request after which a zone would be unsigned while resolvers may have its DS record. They would reject all of
// its names.
func (r *Plan) refuseUnsigning() error {
	if r.Refused != nil || r.After == nil {
		return nil
	}
	after := dnszone.Signed(r.After)
	for _, z := range dnszone.Signed(r.Before) {
		until := r.Before.DSUntil(z.Origin)
		if r.Now.Before(until) && !slices.ContainsFunc(after, func(a dnszone.SignedZone) bool { return a.Origin == z.Origin }) {
			return errs.New(errs.Conflict, "zone %s must stay signed: resolvers may have its DS record until %s", z.Origin, state.Moment(until)).
				WithHint("remove the DS record from the parent zone, and try again after that time, which advances while the parent has the record")
		}
	}
	return nil
}
