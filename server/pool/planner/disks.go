package planner

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// blockFailure returns why a machine that should be replaced stays, or nil. It halts a rollout, and leaves the machine in service.
func (p *planner) blockFailure(b *budget, m *provisionrv1.Machine) *provisionrv1.Failure {
	s := b.slots[m.GetSpec().GetIndex()]
	if m != s.holder || !s.blocked() {
		return nil
	}
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_STEP, Subject: "disks", Cause: s.Block.Why, Next: s.Block.Remedy, Since: timestamppb.New(p.now),
	}
}

// showWaiting shows in a pending machine's status why it is not launched.
func (p *planner) showWaiting(m *provisionrv1.Machine, why string) {
	if set := BlockedPhase(m, why, p.now, p.storesFailures); set != nil && m.GetStatus().GetPhase() == pending {
		p.add(Action{Op: Move, Machine: m.GetMetadata().GetName(), Phase: set})
	}
}

// showObstacle shows in a pending machine's status why an action that its launch depends on fails.
func (p *planner) showObstacle(m *provisionrv1.Machine, what string, a Action) {
	if why := p.Blocked[a.Key()]; why != "" {
		p.showWaiting(m, what+": "+why)
	}
}
