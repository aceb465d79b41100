package reconcile

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

const (
	// RebootDeadline is how long a reboot may take.
	RebootDeadline = 10 * time.Minute
	// askGrace is how long the member that committed a reboot has to request it. askAgain separates later requests, since shutting down
	// takes time.
	askGrace = 15 * time.Second
	askAgain = 30 * time.Second
	// askTimeout limits one request.
	askTimeout = 15 * time.Second
	// rebootRest is the minimum time between a machine's coordinated reboots, which prevents a reboot loop.
	rebootRest = 24 * time.Hour
)

// Agents sends requests to agents through the member that has their session.
type Agents interface {
	// Ask fails with kind Canceled if the session ends before the answer, which a reboot can cause.
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
}

// rebooting reports whether a machine was asked to reboot and the reboot has not timed out.
func (p *planner) rebooting(m *provisionrv1.Machine) bool {
	r := m.GetStatus().GetReboot()
	return r != nil && !p.passed(r.GetDeadline())
}

// silentBeforeReboot reports whether a machine was already silent when its reboot was requested, so that it cannot be rebooting.
func silentBeforeReboot(m *provisionrv1.Machine, seen Presence) bool {
	asked := m.GetStatus().GetReboot().GetSince().AsTime()
	return seen.SilentSince.Before(asked) || m.GetStatus().GetPhase() == unreachable && m.GetStatus().GetSince().AsTime().Before(asked)
}

// askReboot repeats the request for a committed reboot until the boot id changes.
func (p *planner) askReboot(b *budget, m *provisionrv1.Machine) {
	id, r := m.GetMetadata().GetName(), m.GetStatus().GetReboot()
	if !p.rebooting(m) || !p.Presence[id].Connected || m.GetStatus().GetAgent().GetBootId() != r.GetBootId() {
		return
	}
	if p.hasTurns && !p.advanceDrain(b, m, r.GetSince().AsTime()) {
		return
	}
	if p.due(later(r.GetSince().AsTime().Add(askGrace), p.recall(id).RebootAsked.Add(askAgain))) {
		p.add(Action{Op: Reboot, Machine: id, BootID: r.GetBootId(), Reason: r.GetReason()})
	}
}

// overdue returns the failure of a missed reboot deadline, or nil. It applies until the machine reboots or, if no reboot is required, until the
// record is closed.
func (p *planner) overdue(m *provisionrv1.Machine) *provisionrv1.Failure {
	r, last := m.GetStatus().GetReboot(), m.GetStatus().GetLastReboot()
	switch {
	case r != nil && !p.rebooting(m):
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

// mustReboot returns why a machine needs a coordinated reboot now, or "".
func (b *budget) mustReboot(p *planner, m *provisionrv1.Machine) string {
	status := m.GetStatus()
	why, boot, last := status.GetFacts().GetRebootRequired(), status.GetAgent().GetBootId(), status.GetLastReboot()
	switch {
	case why == "" || b.poolFor(p, m).GetSpec().GetOsPolicy().GetReboot() != "coordinated":
	case status.GetPhase() != ready || status.GetReboot() != nil || boot == "" || !p.settled(m):
	case last != nil && (last.GetBootId() == boot || !p.due(last.GetSince().AsTime().Add(rebootRest))):
	default:
		return why
	}
	return ""
}

// settled reports whether a machine is connected and has converged.
func (p *planner) settled(m *provisionrv1.Machine) bool {
	return p.Presence[m.GetMetadata().GetName()].Connected && p.converged(m)
}

// reboot commits a reboot if necessary, and then sends the request to the agent.
func (c caller) reboot(ctx context.Context, a Action) result {
	if c.Agents == nil {
		return result{err: errs.New(errs.Unsupported, "cannot reboot %s: this server cannot ask agents", a.Machine)}
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout+askTimeout)
	defer cancel()
	if err := c.Leadership.VerifyLeader(ctx); err != nil {
		return result{err: err}
	}
	m := c.Store.Read().Machine(a.Machine)
	present := m.GetStatus().GetReboot()
	switch {
	case present == nil && !a.Deadline.IsZero():
		c.Hook("reboot.before")
		err := c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_BeginReboot{BeginReboot: &raftlogv1.BeginReboot{
			Id: a.Machine, BootId: a.BootID, Reason: a.Reason, Deadline: timestamppb.New(a.Deadline),
		}}})
		if err != nil {
			return result{err: err}
		}
		c.Hook("reboot.committed")
		if a.Later {
			return result{}
		}
	case present.GetBootId() != a.BootID || m.GetStatus().GetAgent().GetBootId() != a.BootID:
		return result{err: errs.New(errs.Canceled, "the machine's record has changed: %w", context.Canceled)}
	}
	askCtx, cancelAsk := context.WithTimeout(ctx, askTimeout)
	defer cancelAsk()
	_, err := c.Agents.Ask(askCtx, a.Machine, &agentv1.Ask{Kind: &agentv1.Ask_Reboot{Reboot: &agentv1.Reboot{Reason: a.Reason, BootId: a.BootID}}})
	c.Hook("reboot.called")
	if err != nil && !errs.Is(err, errs.Canceled) {
		return result{err: err, event: &provisionrv1.Event{
			Reason: "RebootDelayed", Warning: true, Pool: m.GetSpec().GetPool(), Machine: a.Machine, Slot: m.GetSpec().GetSlot(),
			Message: "the agent has postponed the reboot: " + err.Error(),
		}}
	}
	return result{}
}
