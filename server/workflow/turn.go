package workflow

import (
	"cmp"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
)

// forTurn is the reason shown for a machine that is waiting for its turn: the permission to interrupt its services, which a pool gives
// to only a few machines at a time.
const forTurn = "for its turn"

// turnWait returns the reason why the machine cannot get its turn, with a command that would help, or "".
func (p *machinePlanner) turnWait() string {
	if wait := p.waits.Of(p.record, p.steps); wait.Cause != "" {
		return forTurn + ": " + wait.String()
	}
	return ""
}

// actionStatus returns the status text for a reboot or replacement: the reason why it is still waiting for a turn, or else activity.
// These actions need a turn even in a step without waves.
func (p *machinePlanner) actionStatus(activity string) string {
	// A new boot ID means that the machine has already rebooted, so the action is past its wait.
	if p.record.GetStatus().GetAgent().GetBootId() != p.m.GetBootId() {
		return activity
	}
	return cmp.Or(p.turnWait(), activity)
}

// orderForWaves orders machines so that the step makes as much progress as possible. Machines that are failing in a halted rollout go first,
// because they use up the pool's disruption budget. Machines that are blocked by an operator's hold or by a halted rollout go last.
func (w *wavePlanner) orderForWaves(machines []*provisionrv1.MachineRun) []*provisionrv1.MachineRun {
	var failing, free, blocked []*provisionrv1.MachineRun
	for _, m := range machines {
		record := w.snapshot.Machine(m.GetId())
		status, poolRollout := record.GetStatus(), w.snapshot.Pool(record.GetSpec().GetPool()).GetRollout()
		fails := poolRollout.GetFailed() == m.GetName() || status.GetTurn() != nil || status.GetPhase() == provisionrv1.Phase_PHASE_DEGRADED
		switch {
		case status.GetHold() != nil, rollout.HaltBlocksWorkflow(w.snapshot, record, w.steps):
			blocked = append(blocked, m)
		case poolRollout.GetHalted() != "" && fails:
			failing = append(failing, m)
		default:
			free = append(free, m)
		}
	}
	return slices.Concat(failing, free, blocked)
}
