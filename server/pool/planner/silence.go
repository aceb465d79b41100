package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

const (
	silent = provisionrv1.FailureKind_FAILURE_KIND_SILENT
	// longestBackOff is the longest that an agent waits between two attempts to connect: see agent/link.
	longestBackOff = time.Minute
	// shutdownGrace is how long a machine may still answer after its provider has accepted a restart.
	shutdownGrace = time.Minute
	// reconnectGrace is how long an agent takes to restart, or to change servers.
	reconnectGrace = 3 * time.Second
)

// serviceState is the leader's estimate of whether a silent machine, one whose agent is disconnected, still serves clients.
type serviceState int

const (
	serviceDown serviceState = iota
	// serviceDoubtful means that the machine is about to be interrupted, or that its ports may only be hidden from the probes. The
	// machine stays in the pool's shared DNS names only if they would be empty without it.
	serviceDoubtful
	serviceUp
)

// agentMissing reports whether this leader has seen the agent disconnected for long enough to call it unreachable. It waits longer if the
// agent might be connected to a member that does not answer, or might still be backing off from an outage of the servers.
func (p *planner) agentMissing(m *provisionrv1.Machine, s safety) bool {
	seen, known := p.Presence[m.GetMetadata().GetName()]
	if !known || seen.Connected {
		return false
	}
	least := s.unreachableAfter()
	if seen.Unsure {
		least = max(s.silentAfter, time.Minute)
	}
	if seen.BacksOff && !p.stopped(m) {
		// A large fleet takes longer than one back-off to return, so each return starts the wait again.
		return p.due(later(seen.SilentSince.Add(longestBackOff), p.LastReturn).Add(max(least, maxUnreachableAfter)))
	}
	return p.due(seen.SilentSince.Add(least))
}

// stopped reports whether the provider's list shows a machine as not running, or lacks it. [planner.instanceState] distinguishes the
// two cases.
func (p *planner) stopped(m *provisionrv1.Machine) bool {
	id, listing := m.GetMetadata().GetName(), p.Listings[m.GetSpec().GetProvider()]
	return listing.Complete && !p.memoryOf(id).DownSince.IsZero() && !listing.running(id)
}

// dueWithRecentList reports whether a step that is scheduled for at is due, and list l is recent enough to justify it. With an older list the
// step must wait for the next list, because the machine may have started in the meantime.
func (p *planner) dueWithRecentList(l Listing, at time.Time) bool {
	return p.due(at) && !l.Started.Before(at.Add(-maxListAge))
}

// markUnreachable plans to record that a machine's agent is silent.
func (p *planner) markUnreachable(ps *poolState, m *provisionrv1.Machine) {
	d, r := p.diagnoseSilence(ps, m)
	p.recordSilence(ps, m, d, r)
}

// planSilence plans the next step of an unreachable machine whose agent is not back.
func (p *planner) planSilence(ps *poolState, m *provisionrv1.Machine) {
	if p.showProviderOutage(m) {
		return
	}
	d, r := p.diagnoseSilence(ps, m)
	if !p.planRequestedReset(m) {
		p.planRepair(ps, m, r)
	}
	p.recordSilence(ps, m, d, r)
	p.planPortProbe(ps, m)
}

// diagnoseSilence returns the diagnosis and the next repair step of a silent machine. A machine that was serving stays in its pool's
// DNS names until there is evidence, other than the disconnected agent, that it has stopped serving.
func (p *planner) diagnoseSilence(ps *poolState, m *provisionrv1.Machine) (diagnosis, repair) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	s, cause, r := p.assessSilentMachine(ps, m)
	f := &provisionrv1.Failure{
		Kind: silent, Subject: "agent", Cause: cause, Command: poolview.AgentRemedy(p.Snapshot, m, m.GetSpec().GetSlot()).GetCommand(),
	}
	// SSH cannot work on a machine that is off or does not answer.
	seemsDead := p.stopped(m) || p.memoryOf(id).PortProbe.unanswered()
	if seemsDead {
		f.Command = "provisionr console " + m.GetSpec().GetSlot()
	}
	if refusal := status.GetRestart().GetError(); refusal != "" {
		f.Evidence = []string{refusal}
	}
	if start := status.GetStart(); start.GetError() != "" && start.GetTryingSince() != nil {
		f.Evidence = append(f.Evidence, start.GetError())
	}
	// A repair does not wait for the packages of the next machine.
	aboutPackages := func(w *provisionrv1.Failure) bool { return w.GetSubject() == replace.InstallSubject }
	warnings := slices.DeleteFunc(slices.Clone(status.GetWarnings()), aboutPackages)
	if p.missingApproval(ps, m) == nil {
		warnings = slices.DeleteFunc(warnings, loss.IsRefusal)
	}
	d := diagnosis{failure: f, warnings: warnings}
	d.stillServes = s == serviceUp || s == serviceDoubtful && !ps.hasLiveMachine(p)
	// Silence alone does not show that a machine has died, so a pool that is only cut off from the servers keeps its names.
	d.lastResort = status.GetLastResort() && !status.GetStillServes() && !seemsDead
	if d.stillServes {
		d.lastResort = p.sharesNames(ps, m)
	}
	return d, r
}

// assessSilentMachine returns the state of a silent machine's service, a description of the evidence, and the next repair step.
func (p *planner) assessSilentMachine(ps *poolState, m *provisionrv1.Machine) (serviceState, string, repair) {
	s, cause := p.observeService(ps, m)
	r, restart := p.repairOf(ps, m, s == serviceUp), m.GetStatus().GetRestart()
	restarted, failed := restart != nil && restart.GetError() == "", restart.GetError() != ""
	switch {
	// After a restart the evidence is unreliable: the machine may still be booting, or may answer only because it has not shut down
	// yet.
	case restarted && (s == serviceDown || !p.due(restart.GetSince().AsTime().Add(shutdownGrace))):
		s = serviceDoubtful
	// Keep the estimate if the machine is not considered up anyway, or if no repair is expected to interrupt it.
	case s != serviceUp, r.deadline().IsZero(), failed: // A restart that has failed will probably fail again.
	// The repair is near. Leave DNS early enough for the clients' caches to expire before it.
	case p.due(r.at.Add(-p.cacheTime(m))):
		s = serviceDoubtful
	}
	return s, cause, r
}

// observeService estimates from the provider's list and from port probes whether a silent machine still serves. It also returns the
// evidence as a message for users.
func (p *planner) observeService(ps *poolState, m *provisionrv1.Machine) (serviceState, string) {
	const cause = "the agent is silent"
	status, probe := m.GetStatus(), p.memoryOf(m.GetMetadata().GetName()).PortProbe
	switch unlisted := p.instanceState(m) == findings.InstanceUnlisted; {
	// The provider does not list the machine, but its address answers, so let the probe decide.
	case unlisted && p.portsAnswer(ps, m) && p.mayStillServe(ps, m):
		s, why := probe.verdict(portsOf(ps.targetPool(p, m).GetSpec()))
		return s, cause + "; the provider does not list the machine; " + why
	case unlisted:
		return serviceDown, cause + "; the provider does not list the machine"
	case p.stopped(m):
		return serviceDown, cause + "; the provider says that the machine is not running"
	// The machine is only just becoming unreachable, and was in service until then.
	case status.GetPhase() == ready, status.GetPhase() == degraded && status.GetStillServes():
		return serviceUp, cause
	// The machine is only just becoming unreachable, and was already out of service.
	case status.GetPhase() != unreachable:
		return serviceDown, cause
	case p.bootsAfterStart(ps, m):
		return serviceDown, cause + "; the machine had stopped, and has been started"
	case probe != nil && p.mayStillServe(ps, m):
		s, why := probe.verdict(portsOf(ps.targetPool(p, m).GetSpec()))
		return s, cause + "; " + why
	// Without a usable probe, keep the estimate that is stored in the machine's status.
	case status.GetStillServes():
		return serviceUp, cmp.Or(status.GetFailure().GetCause(), cause)
	}
	return serviceDown, cmp.Or(status.GetFailure().GetCause(), cause)
}

// hasLiveMachine reports whether the pool's shared DNS names have a machine to list, other than those that are serviceDoubtful or
// serviceDown.
func (ps *poolState) hasLiveMachine(p *planner) bool {
	if ps.served == nil {
		ps.served = new(ps.anySlot(func(slot poolview.Slot) bool {
			if !slot.Serving || !slot.Silent {
				return poolview.StandingOf(slot.Holder) != poolview.Unlisted
			}
			s, _, _ := p.assessSilentMachine(ps, slot.Holder)
			return s == serviceUp
		}))
	}
	return *ps.served
}

// sharesNames reports whether a machine that counts as serving must share its names with the pool's failing machines. That is so if it
// has lost its session and may thus have died, while no machine that is known to live is in service.
func (p *planner) sharesNames(ps *poolState, m *provisionrv1.Machine) bool {
	id := m.GetMetadata().GetName()
	seen, known := p.Presence[id]
	if probe := p.memoryOf(id).PortProbe; !known || seen.Connected || probe != nil && len(probe.Open) > 0 {
		return false
	}
	// After trouble with the servers, a missing session says nothing new about the machine.
	lostSession := !seen.Unsure && !seen.BacksOff && p.due(seen.SilentSince.Add(reconnectGrace))
	if !lostSession && !m.GetStatus().GetLastResort() {
		return false
	}
	ps.slots[m.GetSpec().GetIndex()].staysStale = true // The answer depends on the other slots.
	return ps.hearsOnlyFailingMachines(p)
}

// hearsOnlyFailingMachines reports whether, of the pool's machines with a connected agent, none serves and some are last resorts.
func (ps *poolState) hearsOnlyFailingMachines(p *planner) bool {
	if ps.onlyFailing == nil {
		heard := func(meets func(*provisionrv1.Machine) bool) bool {
			return ps.anySlot(func(s poolview.Slot) bool {
				return p.Presence[s.Holder.GetMetadata().GetName()].Connected && meets(s.Holder)
			})
		}
		isLastResort := func(m *provisionrv1.Machine) bool { return poolview.StandingOf(m) == poolview.LastResort }
		ps.onlyFailing = new(!heard(poolview.Serves) && heard(isLastResort))
	}
	return *ps.onlyFailing
}

// mayStillServe reports whether the last check results (proofs) that a silent machine's agent sent showed the machine as serving.
func (p *planner) mayStillServe(ps *poolState, m *provisionrv1.Machine) bool {
	own, _, _ := p.evaluateOwnProofs(ps.targetPool(p, m), m)
	return state.Served(m) && (own != refuted || p.ownProofsShowService(ps, m))
}
