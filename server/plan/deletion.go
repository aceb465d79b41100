package plan

import (
	"context"
	"slices"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Deleting adds to the deletion of an object what goes with it, and what other pools lose.
func (r Request) Deleting(ctx context.Context, c *provisionrv1.Change) {
	o := r.Before.Object(c.Kind, c.Name)
	deletionLosses(r.Before, o, c)
	if pool := o.GetPool(); pool != nil {
		newNeighbours(ctx, r).losePool(pool, c)
	} else {
		newNeighbours(ctx, r).describe(c, false)
	}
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
		lost.add("all names in %s are removed, including %s", o.GetZone().GetSpec().GetDomain(), text.Count(len(o.GetZone().GetSpec().GetRecords()), "record"))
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
