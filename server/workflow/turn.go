package workflow

import "cmp"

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
