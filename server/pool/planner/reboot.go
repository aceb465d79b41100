package planner

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// RebootDeadline is how long a reboot may take.
	RebootDeadline = 10 * time.Minute
	// firstRebootRequestGrace is how long the server that committed a reboot has to send the request to the agent. After that the
	// leader repeats the request every rebootRetryInterval, which allows time for shutting down.
	firstRebootRequestGrace = 15 * time.Second
	rebootRetryInterval     = 30 * time.Second
	// minRebootInterval is the minimum time between a machine's coordinated reboots, which prevents a reboot loop.
	minRebootInterval = 24 * time.Hour
)

// rebooting reports whether a machine was asked to reboot and the reboot has not timed out.
func (p *planner) rebooting(m *provisionrv1.Machine) bool {
	r := m.GetStatus().GetReboot()
	return r != nil && !p.passed(r.GetDeadline())
}

// silentBeforeReboot reports whether a machine's agent was already disconnected when the reboot was requested, so that the reboot does
// not explain the disconnection.
func silentBeforeReboot(m *provisionrv1.Machine, seen Presence) bool {
	asked := m.GetStatus().GetReboot().GetSince().AsTime()
	return seen.SilentSince.Before(asked) || m.GetStatus().GetPhase() == unreachable && m.GetStatus().GetSince().AsTime().Before(asked)
}

// requestReboot repeats the request for a committed reboot until the boot id changes.
func (p *planner) requestReboot(ps *poolState, m *provisionrv1.Machine) {
	id, r := m.GetMetadata().GetName(), m.GetStatus().GetReboot()
	if !p.rebooting(m) || !p.Presence[id].Connected || m.GetStatus().GetAgent().GetBootId() != r.GetBootId() {
		return
	}
	// Drain first. advanceDrain plans the drain's next step, and reports whether it is complete.
	if !p.advanceDrain(ps, m, r.GetSince().AsTime()) {
		return
	}
	if p.due(later(r.GetSince().AsTime().Add(firstRebootRequestGrace), p.memoryOf(id).RebootAsked.Add(rebootRetryInterval))) {
		p.add(Action{Op: Reboot, Machine: id, BootID: r.GetBootId(), Reason: r.GetReason()})
	}
}

// overdueRebootFailure returns a failure if m has missed its reboot deadline, or nil. The failure lasts while the reboot request is
// open. After the request is closed, it lasts only while m has the same boot ID and still requires a reboot.
func (p *planner) overdueRebootFailure(m *provisionrv1.Machine) *provisionrv1.Failure {
	r, last := m.GetStatus().GetReboot(), m.GetStatus().GetLastReboot()
	switch {
	// The request is still open, and its deadline has passed.
	case r != nil && !p.rebooting(m):
	// The request was closed, but the machine never rebooted and still needs to.
	case r == nil && last != nil && last.GetBootId() == m.GetStatus().GetAgent().GetBootId() && m.GetStatus().GetFacts().GetRebootRequired() != "":
		r = last
	default:
		return nil
	}
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_BOOT, Subject: "reboot", Since: r.GetDeadline(), Next: "it is not asked again",
		Cause: "it did not reboot by " + r.GetDeadline().AsTime().Format(time.RFC3339), Command: "provisionr machine reboot " + m.GetSpec().GetSlot(),
	}
}

// rebootReason returns why the leader should reboot m, or "". With the policy "coordinated", the leader reboots a ready machine whose
// operating system requires a reboot, at most once per minRebootInterval.
func (ps *poolState) rebootReason(p *planner, m *provisionrv1.Machine) string {
	status := m.GetStatus()
	why, boot, last := status.GetFacts().GetRebootRequired(), status.GetAgent().GetBootId(), status.GetLastReboot()
	switch {
	// No reboot is required, or the pool does not leave reboots to the leader.
	case why == "" || ps.targetPool(p, m).GetSpec().GetOsPolicy().GetReboot() != "coordinated":
	// The machine is not ready and idle, or has reported no boot ID by which to recognize a completed reboot.
	case status.GetPhase() != ready || status.GetReboot() != nil || boot == "" || !p.connectedAndConverged(m):
	// The last request did not reboot the machine, or is too recent.
	case last != nil && (last.GetBootId() == boot || !p.due(last.GetSince().AsTime().Add(minRebootInterval))):
	default:
		return why
	}
	return ""
}

// connectedAndConverged reports whether a machine is connected and has converged.
func (p *planner) connectedAndConverged(m *provisionrv1.Machine) bool {
	return p.Presence[m.GetMetadata().GetName()].Connected && p.converged(m)
}
