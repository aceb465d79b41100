package planner

import (
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// forgetMemberAfter is how long the record of a deleted machine is retained while the machine is still registered with a load balancer.
// Other records are removed after ForgetAfter.
const forgetMemberAfter = 7 * 24 * time.Hour

// healthyInBalancer reports whether any load balancer still lists m as healthy.
func healthyInBalancer(m *provisionrv1.Machine) bool {
	return slices.ContainsFunc(m.GetStatus().GetLoadBalancers(), func(r *provisionrv1.Membership) bool {
		return r.GetState() == provisionrv1.Membership_STATE_HEALTHY
	})
}

// awaitsBalancerDrain reports whether deleting m must wait for a load balancer to drain its connections. Balancers that return errors are
// ignored.
func (p *planner) awaitsBalancerDrain(m *provisionrv1.Machine) bool {
	drains := func(r *provisionrv1.Membership) bool { return !poolview.Drained(r) && r.GetError() == "" }
	return slices.ContainsFunc(m.GetStatus().GetLoadBalancers(), drains) && !p.stopped(m) &&
		!p.due(poolview.DrainedAt(p.Snapshot, m, m.GetStatus().GetSince().AsTime()))
}

// mustDrainBeforeHandOver reports whether handing the slot to its replacement must wait, because that would stop the services of the current
// machine, which is marked as deleted but still gets requests.
func (p *planner) mustDrainBeforeHandOver(s *slot) bool {
	justDeleted := poolview.Serves(s.holder) && healthyInBalancer(s.holder)
	// A replacement in standby may not run its services beside the holder, so the hand-over would stop the holder's.
	return s.replacement.GetStatus().GetStandby() != nil && s.holder.GetMetadata().GetDeleted() != nil &&
		(justDeleted || p.awaitsBalancerDrain(s.holder))
}
