package fsm

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/replay"
)

// requestReboot records or cancels an operator's request to reboot a machine in its turn.
func (a *applier) requestReboot(c *raftlogv1.RequestReboot) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	slot, s := m.GetSpec().GetSlot(), m.Status
	if c.GetReason() == "" {
		if s.GetRequestedReboot() == nil {
			return errs.New(errs.Conflict, "there is nothing to cancel: no reboot of %s waits for its turn", slot)
		}
		s.RequestedReboot = nil
		a.Put(m)
		return nil
	}
	if err := refuseReboot(m, c.GetBootId(), false); err != nil {
		return err
	}
	s.RequestedReboot = &provisionrv1.Reboot{BootId: c.GetBootId(), Reason: clip(c.GetReason(), maxDetail), Since: a.now}
	a.Put(m)
	return nil
}

// refuseReboot returns why a machine cannot be rebooted, or nil. The boot id keeps a delayed request from causing a second reboot. A
// reboot at once takes the place of one that may still be draining.
func refuseReboot(m *provisionrv1.Machine, bootID string, atOnce bool) *errs.Error {
	switch slot, s := m.GetSpec().GetSlot(), m.GetStatus(); {
	// The phases of a running machine (converging, ready, degraded and unreachable) share READY's rank.
	case rules.Rank(s.GetPhase()) != rules.Rank(provisionrv1.Phase_PHASE_READY):
		return errs.New(errs.Conflict, "machine %s is %s: it is not rebooted", slot, state.PhaseName(s.GetPhase()))
	case m.GetMetadata().GetDeleted() != nil:
		return errs.New(errs.Conflict, "machine %s is being deleted", slot)
	case bootID == "" || bootID != s.GetAgent().GetBootId():
		return errs.New(errs.Conflict, "machine %s has booted since the reboot was decided", slot).WithHint("check whether it is still needed")
	case s.GetReboot() != nil && !atOnce:
		return errs.New(errs.Conflict, "machine %s is being rebooted already", slot).WithHint("wait until it is back")
	}
	return nil
}

// beginReboot records a reboot, which the leader then asks the agent for.
func (a *applier) beginReboot(c *raftlogv1.BeginReboot) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	a.endReboot(m)
	slot, s := m.GetSpec().GetSlot(), m.Status
	if err := refuseReboot(m, c.GetBootId(), c.GetAtOnce()); err != nil {
		return err
	}
	if !c.GetDeadline().IsValid() || !c.GetDeadline().AsTime().After(a.now.AsTime()) {
		return errs.New(errs.Invalid, "the reboot of machine %s needs a deadline in the future", slot)
	}
	if err := a.checkBudget(m); err != nil && !c.GetAtOnce() {
		return err
	}
	s.RequestedReboot = nil
	s.Reboot = &provisionrv1.Reboot{
		BootId: c.GetBootId(), Reason: clip(c.GetReason(), maxDetail), Since: a.now, Deadline: c.GetDeadline(), AtOnce: c.GetAtOnce(),
	}
	a.Put(m)
	a.dnsChanged = true // A rebooting machine leaves its pool's shared DNS names.
	message := slot + " is being rebooted"
	if s.GetReboot().GetReason() != "" {
		message += ": " + s.GetReboot().GetReason()
	}
	a.record(event.RebootBegun.New(m, message))
	return nil
}

// endReboot closes a reboot once the machine has reported proofs from its new boot, or the deadline has passed. The caller stores m.
func (a *applier) endReboot(m *provisionrv1.Machine) {
	r, slot, agent := m.GetStatus().GetReboot(), m.GetSpec().GetSlot(), m.GetStatus().GetAgent()
	if agent.GetBootId() != "" && agent.GetBootId() != m.GetStatus().GetRequestedReboot().GetBootId() {
		m.Status.RequestedReboot = nil // Any reboot fulfils the request.
	}
	if r == nil {
		return
	}
	booted := agent.GetBootId() != "" && agent.GetBootId() != r.GetBootId()
	overdue := !a.now.AsTime().Before(r.GetDeadline().AsTime())
	// Until the agent has checked the machine once, the stored proofs are from the previous boot, and services may still be starting.
	noProofsYet := agent != nil && agent.ProvenHash != nil && agent.GetProvenHash() == ""
	proving := !a.Replays(replay.RebootsEndBeforeProofs) && noProofsYet && !agent.GetFailed()
	switch {
	case booted && (!proving || overdue):
		m.Status.Reboot, m.Status.LastReboot = nil, r
		a.dnsChanged = true
		a.record(event.RebootDone.New(m, fmt.Sprintf("%s has booted again", slot)))
	case overdue:
		m.Status.Reboot, m.Status.LastReboot = nil, r
		a.dnsChanged = true
		a.record(event.RebootOverdue.New(m, fmt.Sprintf("%s did not reboot by %s", slot, r.GetDeadline().AsTime().Format("15:04:05Z"))))
	}
}

// recordRestart records either that an unreachable machine is about to be restarted through its provider, or the provider's response. A
// new restart is refused if the pool is paused or the machine is held.
func (a *applier) recordRestart(c *raftlogv1.RecordRestart) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	slot, s := m.GetSpec().GetSlot(), m.Status
	switch isResponse := c.GetAccepted() || c.GetError() != ""; {
	case s.GetPhase() != provisionrv1.Phase_PHASE_UNREACHABLE:
		return errs.New(errs.Conflict, "machine %s is %s: it is not restarted", slot, state.PhaseName(s.GetPhase()))
	case isResponse && s.GetRestart() == nil:
		return errs.New(errs.Conflict, "machine %s is not being restarted", slot)
	case c.GetAccepted():
		s.Restart.Accepted = true
	case isResponse:
		s.Restart.Error = clip(c.GetError(), maxDetail)
		a.record(event.RestartFailed.New(m, fmt.Sprintf("the provider did not restart %s: %s", slot, s.GetRestart().GetError())))
	default:
		if err := a.refuseRepair(m, brake.Restart, "restarted"); err != nil {
			return err
		}
		s.Restart = &provisionrv1.Restart{Since: a.now}
		a.record(event.RestartBegun.New(m, slot+" is restarted through its provider, because its agent is silent"))
	}
	a.Put(m)
	return nil
}
