package planner

import (
	"cmp"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// planMachine plans the next step of one machine.
func (p *planner) planMachine(b *budget, m *provisionrv1.Machine) {
	status := m.GetStatus()
	switch status.GetPhase() {
	case gone:
		// Until the slot serves again, the record says which disks it last served from.
		needed := state.Served(m) && b.slots[m.GetSpec().GetIndex()].row.GetDisksWith() != nil
		needed = needed || len(status.GetLoadBalancers()) > 0 && !p.due(status.GetSince().AsTime().Add(forgetMemberAfter))
		if !needed && p.due(status.GetSince().AsTime().Add(ForgetAfter)) && !p.mayStillExist(m) {
			p.add(Action{Op: Forget, Machine: m.GetMetadata().GetName()})
		}
		return
	case terminating:
		p.terminate(m)
		return
	}
	if why := deleted(b, m); why != "" {
		p.move(m, terminating, why, time.Time{})
		return
	}
	id := m.GetMetadata().GetName()
	p.planHold(m)
	switch {
	case status.GetPhase() == draining && p.reclaimed(m):
		p.drainReclaimed(b, m)
		return
	case status.GetPhase() == draining:
		p.recordNotice(m)
		p.drain(b, m)
		return
	case p.planReclaim(b, m):
		return
	case status.GetHold() != nil:
		p.recordNotice(m) // It is not removed, and only its phase is kept true.
	case !state.IsMember(b.pool, m.GetSpec().GetIndex()):
		if status.GetPhase() != ready && b.needsReconfiguration(m) && !b.allUpToDate(p) {
			return // The remaining members are reconfigured first.
		}
		p.removeMachine(b, m, fmt.Sprintf("the pool was scaled to %d", b.pool.GetSpec().GetSize()), false)
		return
	case state.Spent(b.pool, m):
		// It serves nobody any more, so it needs no turn.
		p.removeMachine(b, m, "replaced: it has served its job", false)
		return
	case status.GetPhase() != pending && status.GetPhase() != launching:
		p.recordNotice(m)
		if p.duplicated(m) {
			p.prune(m)
			return
		}
		p.identify(m)
		p.planGrowth(b, m)
	}
	if s := b.slots[m.GetSpec().GetIndex()]; p.replacements[id] && s.holder != nil {
		p.planReplacement(b, s)
		return
	}
	switch status.GetPhase() {
	case pending:
		p.beginLaunch(b, m)
	case launching:
		p.launch(b, m)
	case booting, joining, converging:
		p.askReboot(b, m)
		p.planStartup(b, m)
	case ready, degraded:
		p.askReboot(b, m)
		p.planServing(b, m)
	case unreachable:
		p.planUnreachable(b, m)
	case failed:
		b.replaceFailed(p, m)
	}
}

// deleted returns why the machine must be terminated immediately, or "".
func deleted(b *budget, m *provisionrv1.Machine) string {
	switch {
	case b.pool == nil || b.pool.GetMetadata().GetDeleted() != nil:
		return "the pool was deleted"
	case m.GetMetadata().GetDeleted() != nil:
		return "the machine was deleted"
	}
	return ""
}

// beginLaunch plans to commit a launch request once network, firewall group and disks are ready. No deadline runs until then.
func (p *planner) beginLaunch(b *budget, m *provisionrv1.Machine) {
	if why := p.superseded(b, m); why != "" {
		p.move(m, terminating, why, time.Time{})
		return
	}
	name := m.GetSpec().GetProvider()
	listing := p.Listings[name]
	if !listing.Known {
		p.showLaunchOutage(m)
		return
	}
	network := p.Snapshot.Network(m.GetSpec().GetNetwork())
	if network == nil && m.GetSpec().GetNetwork() != "" || !p.usable(network) {
		p.showObstacle(m, "network "+m.GetSpec().GetNetwork()+" cannot be used", Action{Op: Ensure, Network: m.GetSpec().GetNetwork()})
		return
	}
	if !p.hasGroup(b, m) {
		p.showObstacle(m, "the pool's firewall group cannot be created", Action{Op: EnsureFirewall, Provider: name, Pool: m.GetSpec().GetPool()})
		return
	}
	if block := replace.By(p.Snapshot, m).Block; block.StopsLaunch() {
		p.showWaiting(m, block.String())
		return
	}
	if p.fallBack(b, m) {
		return
	}
	begin := Action{
		Op: Begin, Machine: m.GetMetadata().GetName(), Provider: name, Attempt: m.GetStatus().GetAttempt() + 1,
		Deadline: p.now.Add(b.safety.bootDeadline), SpotOnly: b.slots[m.GetSpec().GetIndex()].returns,
	}
	p.showObstacle(m, "cannot get an offer from the provider", begin)
	p.add(begin)
}

// launch repeats the launch call until its outcome is known. After a refusal it starts a new attempt with another choice. Attempts
// are unlimited, and no deadline runs between them.
func (p *planner) launch(b *budget, m *provisionrv1.Machine) {
	if p.refused(m) {
		p.beginLaunch(b, m)
		return
	}
	if p.passed(m.GetStatus().GetDeadline()) {
		if p.extendAfterRestore(m) {
			return
		}
		p.fail(m, "the provider did not launch it in time")
		return
	}
	p.add(Action{
		Op: Launch, Machine: m.GetMetadata().GetName(), Provider: m.GetSpec().GetProvider(), Attempt: m.GetStatus().GetAttempt(),
	})
}

// outdated returns why a machine must be replaced, or "".
func (p *planner) outdated(b *budget, m *provisionrv1.Machine) string { return p.decided(b, m).Why }

// superseded is outdated for a machine that has not been launched.
func (p *planner) superseded(b *budget, m *provisionrv1.Machine) string {
	why, next := p.outdated(b, m), b.successorGeneration(p, m)
	if why == "" && m.GetSpec().GetPoolGeneration() != next && replace.Superseded(p.Snapshot, b.poolAt(p, next), m) {
		return "the pool was changed before it was launched"
	}
	return why
}

// planStartup moves a launched machine through booting, joining and converging to ready.
func (p *planner) planStartup(b *budget, m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	switch {
	case status.GetPhase() != converging && status.GetSessionSeen():
		p.move(m, converging, "the agent is applying the configuration", p.now.Add(b.safety.convergeDeadline))
		return
	case status.GetPhase() == booting && HasContacted(m):
		p.move(m, joining, "cloud-init has contacted a server", p.now.Add(b.safety.convergeDeadline))
		return
	}
	// A machine that was ready before may still be serving, so it waits for its turn to be replaced.
	if why := p.outdated(b, m); why != "" && !state.Served(m) {
		p.move(m, p.exitPhase(b, m), why, time.Time{})
		return
	}
	if status.GetPhase() == converging && status.GetDeadline() == nil {
		// It has just taken over a slot, or its record predates deadlines.
		p.move(m, converging, status.GetReason(), p.now.Add(b.safety.convergeDeadline))
		return
	}
	var d diagnosis
	if status.GetPhase() == converging && p.replacements[id] && b.slots[m.GetSpec().GetIndex()].Moves {
		d = p.diagnoseReplacement(b, m)
	}
	if status.GetPhase() == converging && !p.replacements[id] {
		v, objection := p.judge(b.poolOn(p, m), m)
		if v == proven && p.serves(m) {
			p.markReady(b, m, allProven)
			return
		}
		// Proofs fail as a matter of course until the agent has converged.
		if v != refuted || !p.converged(m) && poolview.SeverityOf(objection) != poolview.Final {
			objection = nil
		}
		if d = p.diagnose(b, m, objection); p.stranded(b, m, d.failure) || d.failure != nil && p.beingRestored(m) {
			p.moveFor(m, degraded, d, time.Time{})
			return
		}
		// The cause may be outside the machine, such as a time server. Show it as the reason.
		if objection != nil && status.GetReason() != findings.Line(d.failure) && !p.passed(status.GetDeadline()) {
			p.moveFor(m, converging, d, status.GetDeadline().AsTime())
			return
		}
	}
	listing := p.Listings[m.GetSpec().GetProvider()]
	if since := p.recall(id).DownSince; !since.IsZero() && !state.Served(m) && listing.Known && !listing.Capabilities.Adopted && !listing.running(id) && !p.Presence[id].Connected &&
		p.confirmed(listing, later(since, status.GetSince().AsTime()).Add(max(downFor, listing.Capabilities.SettleWindow))) {
		p.fail(m, "the machine stopped while "+state.PhaseName(status.GetPhase()))
		return
	}
	if p.passed(status.GetDeadline()) {
		switch {
		case p.extendAfterRestore(m):
		case state.Served(m), status.GetPhase() == converging && (p.adopted(m) || p.decided(b, m).Recovers):
			// It may hold data, so it is not failed. Replacing it is subject to the budget.
			d.failure = bootFailure(m, p.missedDeadline(b, m), p.now)
			d.failure.Next = "the agent keeps trying"
			p.moveFor(m, degraded, d, time.Time{})
		default:
			p.fail(m, p.missedDeadline(b, m))
		}
		return
	}
	switch {
	case status.GetPhase() != converging:
	case p.agentMissing(m, b.safety):
		p.markUnreachable(b, m)
	default:
		p.show(m, d)
	}
}

// adopted reports whether a person brought the machine. It does not depend on a listing, which a new leader lacks.
func (p *planner) adopted(m *provisionrv1.Machine) bool {
	return spec.ProviderKind(p.Snapshot.Provider(m.GetSpec().GetProvider())) == "static"
}

// beingRestored reports whether a person restores a machine's data from a backup. One that fails for lack of that data is then degraded,
// so that it gets its turn and has no deadline.
func (p *planner) beingRestored(m *provisionrv1.Machine) bool {
	for r := range p.Snapshot.ActiveRuns() {
		parts := state.CurrentStep(r).GetMachines()
		if r.GetWorkflow() == spec.BackupWorkflow(m.GetSpec().GetPool(), "restore") && len(parts) > 0 && parts[0].GetId() == m.GetMetadata().GetName() {
			return true
		}
	}
	return false
}

// extendAfterRestore extends the deadline of a machine whose record was restored from a snapshot, and reports whether it did. The machine may
// have come up long ago, and its agent needs time to report that.
func (p *planner) extendAfterRestore(m *provisionrv1.Machine) bool {
	if m.GetMetadata().GetVersion().GetIncarnation() >= p.Snapshot.Cluster().GetIncarnation() {
		return false
	}
	p.move(m, m.GetStatus().GetPhase(), "its record was restored from a snapshot", p.now.Add(RestoredGrace))
	return true
}

// missedDeadline describes the deadline that a machine missed.
func (p *planner) missedDeadline(b *budget, m *provisionrv1.Machine) string {
	switch m.GetStatus().GetPhase() {
	case booting:
		return "no sign of life within the boot deadline"
	case joining:
		return fmt.Sprintf("the agent has not connected in time; the last sign of life was %q", m.GetStatus().GetBootStage())
	}
	_, objection := p.judge(b.poolOn(p, m), m)
	why := findings.Line(objection)
	if message := m.GetStatus().GetAgent().GetMessage(); message != "" && !m.GetStatus().GetAgent().GetConverged() {
		why = message
	}
	return "not ready within the converge deadline: " + why
}

// allProven is the reason of machines that are ready.
const allProven = "every assumption is proven"

// provingTime is how long to wait for the proofs of an older agent, which does not report when they are complete.
const provingTime = 10 * time.Second

// converged reports whether the agent has applied the current desired state and has repeated all its proofs since.
func (p *planner) converged(m *provisionrv1.Machine) bool {
	agent := m.GetStatus().GetAgent()
	switch {
	case !agent.GetConverged() || agent.GetDesiredHash() == "":
		return false
	case agent.ProvenHash != nil && agent.GetProvenHash() != agent.GetDesiredHash():
		return false
	case agent.GetDesiredHash() != p.DesiredHash(m.GetMetadata().GetName()):
		return false
	}
	return agent.ProvenHash != nil || p.due(agent.GetReported().AsTime().Add(provingTime))
}

// serves reports whether a proven machine is in service: it has converged, or was ready before and has put a change off.
func (p *planner) serves(m *provisionrv1.Machine) bool {
	agent := m.GetStatus().GetAgent()
	// The only failure of a unit that leaves fresh proofs whole is that its new files were refused.
	refused := agent.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_UNIT && agent.GetProvenHash() == agent.GetDesiredHash()
	return p.converged(m) || state.Served(m) && (len(agent.GetInterrupts()) > 0 || refused)
}

// behind reports whether a machine has yet to prove its target generation, and can do so without being replaced.
func (p *planner) behind(b *budget, m *provisionrv1.Machine) bool {
	return p.hasTurns && m.GetStatus().GetProvenGeneration() != state.Wanted(b.pool, m) && p.outdated(b, m) == ""
}

// markReady plans to mark a machine ready, and records its target generation as proven if it has converged to it.
func (p *planner) markReady(b *budget, m *provisionrv1.Machine, reason string) {
	set := p.diagnose(b, m, nil).in(SetPhase(m, ready, reason, time.Time{}))
	if v, _ := p.judge(b.poolOn(p, m), m); v == proven && p.provesGeneration(b, m) {
		set.ProvenGeneration = state.Wanted(b.pool, m)
	}
	p.add(Action{Op: Move, Machine: m.GetMetadata().GetName(), Phase: set})
}

// provesGeneration reports whether a machine whose proofs hold has just proven its target generation.
func (p *planner) provesGeneration(b *budget, m *provisionrv1.Machine) bool {
	return p.behind(b, m) && p.converged(m) && len(p.decided(b, m).Growths) == 0 && !b.watching(p, m)
}

// planServing moves a ready or degraded machine to the phase that its proofs and its session call for.
func (p *planner) planServing(b *budget, m *provisionrv1.Machine) {
	if p.agentMissing(m, b.safety) {
		p.markUnreachable(b, m)
		return
	}
	v, objection := p.judge(b.poolOn(p, m), m)
	if late := p.overdue(m); late != nil {
		v, objection = refuted, late
	}
	switch phase := m.GetStatus().GetPhase(); {
	case phase == ready && v == refuted:
		p.moveFor(m, degraded, p.diagnose(b, m, objection), time.Time{})
	case phase == degraded && v == proven && p.serves(m):
		p.markReady(b, m, "every assumption is proven again")
	case phase == ready && v == proven && p.provesGeneration(b, m):
		p.markReady(b, m, allProven)
	case phase == degraded:
		if v == proven || v == waiting {
			objection = recovering(m, objection)
		}
		// Nothing new is known of it while its agent is away.
		if p.Presence[m.GetMetadata().GetName()].Connected || m.GetStatus().GetFailure() == nil {
			p.show(m, p.diagnose(b, m, objection))
		}
		b.queueIfOutdated(p, m)
	case v == unmet && p.settled(m):
		p.show(m, p.diagnose(b, m, objection))
	default:
		p.show(m, p.diagnose(b, m, nil))
	}
}

// recovering returns the objection to a degraded machine of which no proof fails any more. lacks is the proof that it waits for, or nil.
func recovering(m *provisionrv1.Machine, lacks *provisionrv1.Failure) *provisionrv1.Failure {
	return &provisionrv1.Failure{
		Kind:  provisionrv1.FailureKind_FAILURE_KIND_STARTING,
		Cause: cmp.Or(lacks.GetCause(), m.GetStatus().GetAgent().GetMessage(), "no proof fails any more, but it has yet to be proven again"),
		Next:  "it is ready once its agent has converged and all proofs hold",
	}
}

// planUnreachable returns an unreachable machine to service if its agent is back, and otherwise plans its repair.
func (p *planner) planUnreachable(b *budget, m *provisionrv1.Machine) {
	if !p.Presence[m.GetMetadata().GetName()].Connected {
		p.planSilence(b, m)
		return
	}
	switch v, objection := p.judge(b.poolOn(p, m), m); {
	case v == refuted:
		p.moveFor(m, degraded, p.diagnose(b, m, objection), time.Time{})
	case m.GetStatus().GetStillServes(), v == proven && p.serves(m):
		p.markReady(b, m, "the agent is back")
	default:
		p.move(m, converging, "the agent is back", p.now.Add(b.safety.convergeDeadline))
	}
}

// terminate repeats the Terminate call until the machine is absent from a complete list. That list must have started after the call,
// and after the last moment at which a launch could still take effect.
func (p *planner) terminate(m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	if status.GetLaunch() == nil {
		p.move(m, gone, status.GetReason(), time.Time{})
		return
	}
	listing := p.Listings[m.GetSpec().GetProvider()]
	if !listing.Known {
		p.showProviderOutage(m)
		return
	}
	if p.hasRequests(m) {
		return
	}
	done := p.recall(id).Terminated
	_, listed := listing.Instances[id]
	if done.IsZero() || listed && listing.Started.After(done) {
		p.add(Action{Op: Terminate, Machine: id, Provider: m.GetSpec().GetProvider(), ProviderID: status.GetProviderId()})
		return
	}
	if listed || !listing.Started.After(done) {
		return
	}
	last := p.lastLaunch(m)
	if !last.IsZero() {
		if final := last.Add(listing.Capabilities.SettleWindow); !p.due(final) || listing.Started.Before(final) {
			return
		}
	}
	set := SetPhase(m, gone, baseReason(m), time.Time{})
	set.AbsentSince = timestamppb.New(listing.Started)
	p.add(Action{Op: Move, Machine: id, Phase: set})
}

// lastLaunch returns the latest time at which a launch call could still take effect, or zero if none can. Even after a committed
// answer, a former leader may have calls for earlier attempts in flight. No call starts after the machine has left the launching
// phase, and none outlasts LaunchTimeout.
func (p *planner) lastLaunch(m *provisionrv1.Machine) time.Time {
	status := m.GetStatus()
	known := p.recall(m.GetMetadata().GetName())
	switch answered := status.GetProviderId() != ""; {
	case answered && known.OwnLaunch:
		return time.Time{}
	case answered && status.GetAttempt() <= 1:
		// Reads may not show a new instance yet, and only the server that launched it can make up for that.
		return status.GetLaunchedAt().AsTime()
	case known.OwnLaunch:
		return known.LaunchEnded
	case answered:
		// The calls of earlier attempts began before the last one was committed.
		return status.GetLaunchedAt().AsTime().Add(LaunchTimeout)
	}
	return status.GetSince().AsTime().Add(LaunchTimeout)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
