package planner

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// recovery is how long the agent gets to repair a machine after its maintenance, before it is reported or replaced for being down.
	recovery = time.Minute
	// reportWithin limits the attempts to report that. It is shorter than the time for which the loop suppresses a repeated event.
	reportWithin = 5 * time.Minute
)

// trackMaintenance notes when a machine's maintenance ends.
func (known *MachineMemory) trackMaintenance(inMaintenance bool, now time.Time) {
	if known.InMaintenance && !inMaintenance {
		known.Released = now
	}
	known.InMaintenance = inMaintenance
}

// spared reports whether a machine is in maintenance or has only just left it.
func (p *planner) spared(m *provisionrv1.Machine) bool {
	known := p.recall(m.GetMetadata().GetName())
	return known.InMaintenance || p.Snapshot.HoldOf(m) != nil || !p.due(known.Released.Add(recovery))
}

// planHold plans to end a hold that has run out, and to report a machine that went down in maintenance and has stayed down.
func (p *planner) planHold(m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	if p.passed(status.GetHold().GetUntil()) {
		p.add(Action{Op: EndHold, Machine: id})
	}
	reason, released := "MachineDegraded", p.recall(id).Released
	if status.GetPhase() == unreachable {
		reason = "MachineUnreachable"
	}
	down := status.GetPhase() == degraded || status.GetPhase() == unreachable
	if down && status.GetSince().AsTime().Before(released) && p.now.Before(released.Add(reportWithin)) && !p.spared(m) {
		p.warn(reason, m.GetSpec().GetPool(), m, m.GetSpec().GetSlot()+" is still "+state.PhaseName(status.GetPhase())+" after its maintenance")
	}
}

// upgradesFirst reports whether a run's turn waits for the upgrade of an agent that could not hold the machine.
func (ps *poolState) upgradesFirst(p *planner, m *provisionrv1.Machine) bool {
	w, wanted := p.works[m.GetMetadata().GetName()]
	waits := wanted && !w.Running() && !w.Settles && m.GetStatus().GetTurn() == nil
	return waits && p.Snapshot.FeatureLevel() >= state.LevelHolds && m.GetStatus().GetAgent() != nil && !p.Snapshot.CanHold(m)
}
