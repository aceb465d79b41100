package workflow

import (
	"cmp"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
)

const forTurn = "for its turn"

// turnWait names what keeps the machine from its turn and the command that ends it, or returns "".
func (p *machinePlanner) turnWait() string {
	if wait := p.waits.Of(p.record, p.steps); wait.Cause != "" {
		return forTurn + ": " + wait.String()
	}
	return ""
}

// unlessHeld returns doing, unless the machine's action still waits for a turn, which it needs even in a step without waves.
func (p *machinePlanner) unlessHeld(doing string) string {
	if p.record.GetStatus().GetAgent().GetBootId() != p.m.GetBootId() {
		return doing
	}
	return cmp.Or(p.turnWait(), doing)
}

// inOrder sorts machines so that waves get as far as they can. Those that fail in a halted rollout go first, because they use up the
// budget of the others. Those that a person or a halt holds go last.
func (w *wavePlanner) inOrder(machines []*provisionrv1.MachineRun) []*provisionrv1.MachineRun {
	var failing, free, held []*provisionrv1.MachineRun
	for _, m := range machines {
		record := w.snapshot.Machine(m.GetId())
		status, brakes := record.GetStatus(), w.snapshot.Pool(record.GetSpec().GetPool()).GetRollout()
		fails := brakes.GetFailed() == m.GetName() || status.GetTurn() != nil || status.GetPhase() == provisionrv1.Phase_PHASE_DEGRADED
		switch {
		case status.GetHold() != nil, rollout.HaltKeeps(w.snapshot, record, w.steps):
			held = append(held, m)
		case brakes.GetHalted() != "" && fails:
			failing = append(failing, m)
		default:
			free = append(free, m)
		}
	}
	return slices.Concat(failing, free, held)
}
