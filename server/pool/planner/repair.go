package planner

import (
	"cmp"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// repair is the next automatic step for a silent machine, one whose agent is disconnected. Both the planned actions and the stored
// record are derived from it. With the default safety settings, and an agent that disconnects at 3:00:
//
//	the provider does not list the machine    replaced at 3:02
//	the machine is stopped                    started at 3:00, with retries, and replaced if that still fails at 3:30
//	the machine is running                    restarted at 3:20, replaced at 3:30
//	the restart fails                         requested at 3:20, again at 3:30, and so on
//
// A person decides instead about the restart or replacement of a machine whose ports answer, and about the replacement of one that may have
// the only copy of its data. The zero value means that the machine is never repaired.
type repair struct {
	// restarts is set if the step is a restart, and otherwise it is a replacement.
	restarts bool
	// starts is set if the machine is stopped, and is being started until the step is taken.
	starts bool
	at     time.Time
	// blockedBy is why the step is postponed, or "".
	blockedBy string
	// answers is set if a port of the machine takes connections, and hasOnlyCopy if its replacement needs approval.
	answers, hasOnlyCopy bool
}

// deadline returns when the step is taken, or zero if that is unknown.
func (r repair) deadline() time.Time {
	if r.blockedBy != "" {
		return time.Time{}
	}
	return r.at
}

// repairOf returns the next step for a silent machine. serves is set if it seems to serve.
func (p *planner) repairOf(ps *poolState, m *provisionrv1.Machine, serves bool) repair {
	// Repairs are disabled, or the machine was adopted, so that no provider can replace it.
	if !ps.safety.repair || p.Listings[m.GetSpec().GetProvider()].Capabilities.Adopted {
		return repair{}
	}
	r := repair{at: p.repairDueAt(ps, m), hasOnlyCopy: p.wouldLoseOnlyCopy(m)}
	if p.stopped(m) {
		return p.repairOfStopped(ps, m, r)
	}
	return p.repairOfRunning(ps, m, r, serves)
}

// approvalReason returns why the step waits for a person's approval, or "".
func (r repair) approvalReason(m *provisionrv1.Machine) string {
	if !r.hasOnlyCopy || r.restarts {
		return ""
	}
	return "it may have the only copy of its data; " + approvalHint(m)
}

// wouldLoseOnlyCopy reports whether a machine may have the only copy of its pool's data, on disks that its provider may still have.
func (p *planner) wouldLoseOnlyCopy(m *provisionrv1.Machine) bool {
	return p.instanceState(m) != findings.InstanceUnlisted && loss.HasOnlyCopy(p.Snapshot, m)
}

// mayHaveData reports whether a machine holds its slot's data, or may have taken writes before it was ever ready.
func (p *planner) mayHaveData(m *provisionrv1.Machine) bool {
	return p.Snapshot.HoldsData(m) || loss.HasOnlyCopy(p.Snapshot, m)
}

// lossIfReplaced returns a clause that says which writes the replacement of a silent machine loses, or "".
func (p *planner) lossIfReplaced(m *provisionrv1.Machine) string {
	if lost := poolview.LostWrites(p.Snapshot, m); lost != "" {
		return "; " + m.GetSpec().GetSlot() + " can hand nothing over" + lost + " if it is replaced"
	}
	return ""
}

func approvalHint(m *provisionrv1.Machine) string {
	return "`provisionr machine replace " + m.GetMetadata().GetName() + "` replaces it anyway"
}

// repairOfRunning completes r for a silent machine that is not known to have stopped.
func (p *planner) repairOfRunning(ps *poolState, m *provisionrv1.Machine, r repair, serves bool) repair {
	r.restarts, r.answers = p.needsRestart(m), p.hasOpenPort(m)
	step := brake.ReplaceLost
	if r.restarts {
		step = brake.Restart
	}
	r.blockedBy = cmp.Or(p.whyBraked(ps, m, step), p.repairWaitReason(ps, m, serves), r.approvalReason(m))
	if r.answers {
		r.blockedBy = "its ports answer, so only its agent or the way to the servers may be broken; " + approvalHint(m)
	}
	switch {
	// The machine is not recorded as unreachable yet, or the repair is blocked. The time needs no adjustment.
	case m.GetStatus().GetPhase() != unreachable, r.blockedBy != "":
	case !announced(m).IsZero():
		r.at = later(r.at, announced(m))
	// Its ports have only just stopped answering. Somebody may be rebooting it, or one probe may have been lost.
	case m.GetStatus().GetRepair().GetAnswers():
		r.at = later(r.at, p.now.Add(ps.safety.bootDeadline))
	// No time has been announced, which means that the repair was blocked until this plan.
	default:
		r.at = later(r.at, p.now.Add(p.cacheTime(m))) // The repair was just unblocked: allow time to leave DNS.
	}
	return r
}

// repairDueAt returns the time until which a silent machine is left to recover by itself.
func (p *planner) repairDueAt(ps *poolState, m *provisionrv1.Machine) time.Time {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	seen, notice := p.Presence[id], status.GetNotice()
	wait := runningSilenceFactor * ps.safety.silentAfter
	switch {
	// The provider has announced maintenance that the machine survives, and its time has come.
	case notice != nil && !provider.TakesAway(notice) && p.due(notice.GetAt().AsTime()):
		wait = max(wait, ps.safety.bootDeadline) // Some clouds list a machine as stopped while they reboot it.
	// The short wait is enough for a machine that is not running, and for a replacement, which has no clients yet.
	case p.stopped(m), ps.replacements[id]:
		wait = ps.safety.silentAfter
	}
	// Count from the disconnection or from the end of the machine's maintenance, whichever is later. Then allow time for any
	// restart, start or reboot that is under way.
	end := later(p.endOfWait(ps, m, wait), p.memoryOf(id).MaintenanceEnded.Add(wait))
	if restart := status.GetRestart(); restart != nil {
		end = later(end, restart.GetSince().AsTime().Add(ps.safety.bootDeadline))
	}
	if start := status.GetStart(); start != nil && !p.stopped(m) {
		end = later(end, start.GetSince().AsTime().Add(ps.safety.bootDeadline))
	}
	if reboot := status.GetReboot(); reboot != nil && !silentBeforeReboot(m, seen) {
		end = later(end, reboot.GetDeadline().AsTime())
	}
	return end
}

// needsRestart reports whether a running machine must be restarted before it may be replaced. A restart that failed, or whose outcome
// was not recorded, must be repeated. The exception is a failed restart of a machine that does not respond on any port.
func (p *planner) needsRestart(m *provisionrv1.Machine) bool {
	restart := m.GetStatus().GetRestart()
	lifeless := p.memoryOf(m.GetMetadata().GetName()).PortProbe.unanswered() && !m.GetStatus().GetStillServes()
	switch {
	// Skip the restart if the machine has nothing to lose, or if the provider has already accepted a restart.
	case !p.mayHaveData(m), restart.GetAccepted():
		return false
	case restart.GetError() != "":
		return !lifeless
	}
	return true
}

// repairWaitReason returns why the repair of a silent machine must wait although no brake stops it, or "".
func (p *planner) repairWaitReason(ps *poolState, m *provisionrv1.Machine, serves bool) string {
	others := ps.view.Budget
	others.Remove(ps.view.Slot(m.GetSpec().GetIndex()))
	switch outage := p.outageWaitReason(ps, m); {
	case p.providerOutage(m.GetSpec().GetProvider()) != "":
		return "the provider cannot be reached"
	case p.Presence[m.GetMetadata().GetName()].Unsure && !p.surelyDown(m):
		return "the agent may be connected to a server that does not answer or is behind"
	// An ephemeral provider's machines all end with it. That looks like an outage, but they will not return.
	case outage != "" && !p.endedWithProvider(m):
		return outage
	case serves && !others.MayInterrupt():
		return fmt.Sprintf("it still serves, and other machines use up safety.maxUnavailable (%d)", others.Max)
	}
	return ""
}

// planRepair plans the start or restart of a silent machine once step r is due. For a replacement, it only appends the machine to
// ps.lost, from which spendBudget takes as many machines as the pool's disruption budget allows. The empty cases wait.
func (p *planner) planRepair(ps *poolState, m *provisionrv1.Machine, r repair) {
	id, listing := m.GetMetadata().GetName(), p.Listings[m.GetSpec().GetProvider()]
	_, known := p.Presence[id]
	// planStart plans the next attempt to start the machine. It returns true only once starting has failed for good.
	if known && r.starts && !p.planStart(ps, m, r) {
		return
	}
	switch {
	// Wait without a warning if:
	//
	//   - this leader has not observed the agent yet;
	//   - the provider's list is unavailable: a provider that is down could not confirm a termination, and the machine may return with
	//     it;
	//   - the machine is on hold; or
	//   - the machine is never repaired (r.at is zero).
	case !known, !listing.Complete, r.blockedBy != "" && p.holdsOn(m) != 0, r.at.IsZero():
	// Something else blocks the repair. Warn once the repair would have been due.
	case r.blockedBy != "":
		if p.due(p.repairDueAt(ps, m)) {
			p.record(event.RepairHeld.New(m.GetSpec().GetPool(), r.blockedBy+p.lossIfReplaced(m)))
		}
	case !p.due(r.at):
	// This leader has yet to try the ports of the running machine.
	case !p.stopped(m) && p.shouldProbePorts(ps, m) && p.memoryOf(id).PortProbe == nil:
	case r.restarts:
		p.add(Action{Op: Restart, Machine: id, Provider: m.GetSpec().GetProvider(), Since: m.GetStatus().GetRestart().GetSince()})
	case m.GetStatus().GetRestart().GetAccepted() && !p.stopped(m):
		ps.lost = append(ps.lost, lostMachine{m, "the agent is still silent after a restart", p.silentSince(m)})
	case !p.stopped(m):
		ps.lost = append(ps.lost, lostMachine{m, "the agent has been silent for too long", p.silentSince(m)})
	// Before a stopped machine is replaced, a recent list of instances and a probe of its ports must confirm that it is down.
	case !listing.Started.After(m.GetStatus().GetSince().AsTime()), !p.dueWithRecentList(listing, r.at), p.awaitsPortProbe(ps, m):
	case r.starts:
		ps.lost = append(ps.lost, lostMachine{m, "it had stopped and could not be started", p.silentSince(m)})
	default:
		ps.lost = append(ps.lost, lostMachine{m, "the agent is silent and the instance is not running", p.silentSince(m)})
	}
}
