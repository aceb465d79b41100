package planner

import (
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// planSilentDrain looks after a draining machine whose agent has fallen silent before its last backup or copy, and reports whether the
// rest of the drain must wait.
//
// If the slot's next machine waits for that data, the hand-over is given up, so that the machine is repaired like any other and can serve
// again. A machine that has no slot to return to goes on draining: it is started if it has stopped, and asks for a person.
func (p *planner) planSilentDrain(ps *poolState, s *slot, m *provisionrv1.Machine) bool {
	id, d := m.GetMetadata().GetName(), storedDiagnosis(m)
	seen, known := p.Presence[id]
	// A new leader leaves the failure in place until it has heard from the agent.
	isSilent := p.agentMissing(m, ps.safety) || findings.DrainsSilently(m) && !seen.Connected
	if !isSilent || p.instanceState(m) == findings.InstanceUnlisted || !p.owesData(ps, s, m) {
		if findings.DrainsSilently(m) {
			d.failure = nil
			p.storeDiagnosis(m, d)
			return true
		}
		return false
	}
	s.staysStale = true // Examine this slot again in the next plan.
	listing := p.Listings[m.GetSpec().GetProvider()]
	if m == s.holder && s.member && s.Carrier != replace.NoCarrier {
		// An older list does not show whether the machine still exists.
		if _, listed := listing.Instances[id]; !listed || !listing.Started.After(seen.SilentSince) {
			return false
		}
		p.add(Action{Op: AbortCopy, Machine: id, Reason: "its agent fell silent before its data was handed over"})
		return true
	}
	if !known {
		return true
	}
	d.failure = &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_BLOCKED, Subject: findings.SilentDrainSubject, Since: timestamppb.New(seen.SilentSince),
		Cause: "its agent has fallen silent before its last backup", InstanceState: p.instanceState(m), Command: "provisionr why " + id,
		Next: fmt.Sprintf("it is backed up once its agent is back, or `provisionr delete machine %s` goes on without the backup%s then",
			id, poolview.LostWrites(p.Snapshot, m)),
	}
	if p.stopped(m) {
		d.failure.Cause = "it has stopped before its last backup"
	}
	p.storeDiagnosis(m, d)
	if p.stopped(m) && ps.safety.repair && listing.Capabilities.Start && !p.brakesOn(ps, m).Stop(brake.Start) {
		if !p.takesConnections(m) { // It may be running on another host, from the same disks.
			p.planStart(ps, m, repair{starts: true, blockedBy: d.failure.Cause})
		}
		p.planPortProbe(ps, m)
	}
	return true
}

// owesData reports whether a draining machine has the only copy of writes that it has yet to back up or send.
func (p *planner) owesData(ps *poolState, s *slot, m *provisionrv1.Machine) bool {
	if !loss.NeedsBackup(p.Snapshot, m) {
		return false
	}
	switch p.replaceDecision(ps, m).Carrier {
	case replace.BySnapshot:
		return state.FinalBackup(m) == nil
	case replace.ByCopy:
		return state.FinalPass(m) == 0 || !state.CopyProgress(m, s.replacement).GetDone()
	}
	return poolview.StaysForLastBackup(p.Snapshot, m)
}
