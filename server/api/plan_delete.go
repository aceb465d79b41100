package api

import (
	"context"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/state"
)

// tableOf maps the kinds of manifests to their names in the command that deletes.
var tableOf = map[string]string{
	"Pool": "pools", "Zone": "zones", "Network": "networks", "Provider": "providers", "User": "users", "Vpn": "vpns",
	"VpnPeer": "vpn-peers", "Workflow": "workflows",
}

// planDeletions describes each deletion as if it were the only one.
func (s *manifestService) planDeletions(ctx context.Context, snapshot *state.Snapshot, deletions []*provisionrv1.Deletion) (*provisionrv1.PlanResponse, error) {
	resp := &provisionrv1.PlanResponse{Version: snapshot.Version()}
	for _, d := range deletions {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if tableOf[d.Kind] == "" {
			return nil, errs.New(errs.Invalid, "cannot plan the deletion of a %q", validHead(d.Kind, 63)).WithHint("spell the kind as in a manifest, such as Pool")
		}
		o := present(snapshot, d.Kind, d.Name)
		if o == nil {
			return nil, notFound(d.Kind, d.Name)
		}
		c := &provisionrv1.Change{Action: actionDelete, Kind: d.Kind, Name: d.Name}
		resp.Changes = append(resp.Changes, c)
		after, err := s.Future(auth.CallerOf(ctx), deleteObject(tableOf[d.Kind], d.Name))
		if err != nil {
			c.Errors = []string{withHint(err)}
			continue
		}
		deletionLosses(snapshot, o, c)
		if o.GetProvider() != nil {
			s.planProviderDeletion(ctx, snapshot, c)
		}
		if pool := o.GetPool(); pool != nil {
			newNeighbours(ctx, snapshot, after).losePool(pool, c)
		} else {
			newNeighbours(ctx, snapshot, after).describe(c, false)
		}
	}
	return resp, nil
}

// deletionLosses adds what goes with an object.
func deletionLosses(snapshot *state.Snapshot, o *provisionrv1.Object, c *provisionrv1.Change) {
	lost := (*listing)(&c.Losses)
	switch c.Kind {
	case "Pool":
		for m := range snapshot.MachinesOf(c.Name) {
			if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE {
				deleteMachine(m, c)
			}
		}
		for n := range snapshot.PoolNames(o.GetPool()) {
			lost.add("name %s is removed", fullName(snapshot, n))
		}
		lost.roles(snapshot, o.GetPool(), nil)
	case "Zone":
		lost.add("all names in %s are removed, including %s", o.GetZone().GetSpec().GetDomain(), counted(len(o.GetZone().GetSpec().GetRecords()), "record"))
	case "User":
		lost.add("user %s loses all access", c.Name)
		for t := range snapshot.TokensOf(c.Name) {
			if t.GetSession() == nil {
				lost.add("token %s is deleted", t.GetMetadata().GetName())
			}
		}
	case "VpnPeer":
		lost.add("the device loses access to vpn %s, and its address", o.GetVpnPeer().GetSpec().GetVpn())
	case "Workflow":
		for p := range snapshot.Pools() {
			if name := p.GetMetadata().GetName(); slices.Contains(snapshot.BeforeLeaving(name), c.Name) {
				lost.add("machines of pool %s are deleted without running it first", name)
			}
		}
	}
}
