package planner

import (
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/replace"
)

// GrowthError is why the provider has not enlarged a disk.
type GrowthError struct {
	replace.Growth
	Why string
}

// planGrowth plans to enlarge the first of m's disks that is too small. Growing a disk interrupts no service, so it does not wait for
// the rollout's permission. It does not require a ready machine either, because the disk may be full.
func (p *planner) planGrowth(ps *poolState, m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	if status.GetPhase() < converging || status.GetPhase() > degraded || status.GetAgent() == nil || hasObsoleteAgent(m) {
		return
	}
	growths := p.replaceDecision(ps, m).Growths
	if len(growths) == 0 || p.brakesOn(ps, m).Stop(brake.GrowDisk) {
		return
	}
	g := growths[0]
	if refused := p.memoryOf(id).NotGrown; refused.Growth == g {
		p.record(event.DiskNotGrown.New(m,
			fmt.Sprintf("disk %d of %s does not grow to %d GiB: %s", g.Disk, m.GetSpec().GetSlot(), g.Gib, refused.Why)))
	}
	p.add(Action{Op: Grow, Machine: id, Provider: m.GetSpec().GetProvider(), Growth: g})
}

// growthFailure returns why the provider has not enlarged m's disk, or nil. Like a failed configuration step, this failure halts a
// rollout but leaves the machine in service.
func (p *planner) growthFailure(ps *poolState, m *provisionrv1.Machine) *provisionrv1.Failure {
	growths := p.replaceDecision(ps, m).Growths
	if len(growths) == 0 {
		return nil
	}
	const step = provisionrv1.FailureKind_FAILURE_KIND_STEP
	g, subject := growths[0], "provider/"+m.GetSpec().GetProvider()
	if refused := p.memoryOf(m.GetMetadata().GetName()).NotGrown; refused.Growth == g {
		return &provisionrv1.Failure{
			Kind: step, Subject: subject, Cause: fmt.Sprintf("disk %d does not grow to %d GiB: %s", g.Disk, g.Gib, refused.Why),
			Since: timestamppb.New(p.now), Next: "the machine keeps its disk, and the servers keep trying until the change is undone",
		}
	}
	// Keep the failure that an earlier leader recorded until this leader has made its own attempt.
	if f := m.GetStatus().GetFailure(); f.GetKind() == step && f.GetSubject() == subject && f.GetGeneration() == state.Wanted(ps.pool, m) {
		return f
	}
	return nil
}
