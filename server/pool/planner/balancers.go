package planner

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// forgetMemberAfter is how long the record of a deleted machine is retained while the machine is still registered with a load balancer.
// Other records are removed after ForgetAfter.
const forgetMemberAfter = 7 * 24 * time.Hour

// planTurnStages takes machines out of their load balancers before their services are interrupted. A turn, which is a machine's
// permission for such an interruption, has three stages:
//
//   - LEAVING: the balancers drain the machine's connections.
//
//   - UNSPECIFIED (the zero value): the machine applies its change.
//
//   - RETURNING: the machine waits until the balancers use it again (see endTurn).
//
// A returning machine leaves again if it needs another interruption, for example to correct a change that the balancer rejects.
func (p *planner) planTurnStages(ps *poolState, slots []rollout.Slot) {
	balanced := spec.Balanced(ps.pool.GetSpec())
	for _, s := range slots {
		switch stage := s.Turn.GetStage(); {
		case p.busy[s.Machine]: // The plan already has an action for this machine.
		case stage == provisionrv1.Turn_STAGE_LEAVING && balanced && s.Works() && healthyInBalancer(s.Holder): // It still serves, so wait.
		// The connections have drained, so the machine may apply its change.
		case stage == provisionrv1.Turn_STAGE_LEAVING && p.due(poolview.DrainedAt(p.Snapshot, s.Holder, s.Turn.GetSince().AsTime())):
			p.addTurnAction(StageTurn, s.Holder, provisionrv1.Turn_STAGE_UNSPECIFIED)
		case stage == provisionrv1.Turn_STAGE_RETURNING && s.Want.Kind == rollout.InPlace:
			p.addTurnAction(StageTurn, s.Holder, provisionrv1.Turn_STAGE_LEAVING)
		}
	}
}

// healthyInBalancer reports whether any load balancer still lists m as healthy.
func healthyInBalancer(m *provisionrv1.Machine) bool {
	return slices.ContainsFunc(m.GetStatus().GetLoadBalancers(), func(r *provisionrv1.Membership) bool {
		return r.GetState() == provisionrv1.Membership_STATE_HEALTHY
	})
}

// endTurn plans to end the turn of a machine that has finished its change. If the machine is not back in its load balancers yet, the
// turn moves to the RETURNING stage instead.
func (p *planner) endTurn(ps *poolState, m *provisionrv1.Machine) {
	switch {
	// No load balancer is still missing the machine.
	case ps.view.Slot(m.GetSpec().GetIndex()).Unbalanced == nil:
		p.addTurnAction(EndTurn, m, provisionrv1.Turn_STAGE_UNSPECIFIED)
	case m.GetStatus().GetTurn().GetStage() != provisionrv1.Turn_STAGE_RETURNING:
		p.addTurnAction(StageTurn, m, provisionrv1.Turn_STAGE_RETURNING)
	}
}

func (p *planner) addTurnAction(op Op, m *provisionrv1.Machine, stage provisionrv1.Turn_Stage) {
	p.add(Action{Op: op, Machine: m.GetMetadata().GetName(), Pool: m.GetSpec().GetPool(), Since: m.GetStatus().GetTurn().GetSince(), Stage: stage})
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
