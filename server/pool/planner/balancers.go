package planner

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// forgetMemberAfter replaces ForgetAfter for a machine that is gone and could not be taken out of a load balancer yet.
const forgetMemberAfter = 7 * 24 * time.Hour

// planStages lets the turns begin of machines that have left their load balancers. One that is on its way back leaves again if it needs
// another interruption, such as the correction of a change that the balancer rejects.
func (p *planner) planStages(ps *poolState, slots []rollout.Slot) {
	balanced := spec.Balanced(ps.pool.GetSpec())
	for _, s := range slots {
		switch stage := s.Turn.GetStage(); {
		case p.busy[s.Machine]:
		case stage == provisionrv1.Turn_STAGE_LEAVING && balanced && s.Works() && getsRequests(s.Holder): // Waiting loses nothing.
		case stage == provisionrv1.Turn_STAGE_LEAVING && p.due(poolview.DrainedAt(p.Snapshot, s.Holder, s.Turn.GetSince().AsTime())):
			p.steerTurn(StageTurn, s.Holder, provisionrv1.Turn_STAGE_UNSPECIFIED)
		case stage == provisionrv1.Turn_STAGE_RETURNING && s.Want.Kind == rollout.InPlace:
			p.steerTurn(StageTurn, s.Holder, provisionrv1.Turn_STAGE_LEAVING)
		}
	}
}

// getsRequests reports whether a load balancer has yet to accept that a healthy machine leaves.
func getsRequests(m *provisionrv1.Machine) bool {
	return slices.ContainsFunc(m.GetStatus().GetLoadBalancers(), func(r *provisionrv1.Membership) bool {
		return r.GetState() == provisionrv1.Membership_STATE_HEALTHY
	})
}

// endTurn ends the turn of a machine that is at rest, once it is back in its load balancers.
func (p *planner) endTurn(ps *poolState, m *provisionrv1.Machine) {
	switch {
	case ps.view.Slot(m.GetSpec().GetIndex()).Unbalanced == nil:
		p.steerTurn(EndTurn, m, provisionrv1.Turn_STAGE_UNSPECIFIED)
	case m.GetStatus().GetTurn().GetStage() != provisionrv1.Turn_STAGE_RETURNING:
		p.steerTurn(StageTurn, m, provisionrv1.Turn_STAGE_RETURNING)
	}
}

func (p *planner) steerTurn(op Op, m *provisionrv1.Machine, stage provisionrv1.Turn_Stage) {
	p.add(Action{Op: op, Machine: m.GetMetadata().GetName(), Pool: m.GetSpec().GetPool(), Since: m.GetStatus().GetTurn().GetSince(), Stage: stage})
}

// hasRequests reports whether the deletion of a machine waits for its load balancers. It waits for none that does not answer.
func (p *planner) hasRequests(m *provisionrv1.Machine) bool {
	drains := func(r *provisionrv1.Membership) bool { return !poolview.Drained(r) && r.GetError() == "" }
	return slices.ContainsFunc(m.GetStatus().GetLoadBalancers(), drains) && !p.stopped(m) &&
		!p.due(poolview.DrainedAt(p.Snapshot, m, m.GetStatus().GetSince().AsTime()))
}

// drainsFirst reports whether a hand-over would stop the services of a deleted holder that still has requests.
func (p *planner) drainsFirst(s *slot) bool {
	justDeleted := poolview.Serves(s.holder) && getsRequests(s.holder)
	return s.replacement.GetStatus().GetStandby() != nil && s.holder.GetMetadata().GetDeleted() != nil && (justDeleted || p.hasRequests(s.holder))
}
