package planner

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	reclaimedReason = "the provider reclaims it"
	// reclaimSlack allows for the commit that begins a drain, and for clocks that differ.
	reclaimSlack = 10 * time.Second
)

// reclaimed reports whether m is a spot machine that its provider has announced it will take back.
func (p *planner) reclaimed(m *provisionrv1.Machine) bool {
	return provider.Reclaims(m.GetStatus().GetNotice())
}

// planReclaim plans to take a reclaimed machine out of service, and reports whether it did. The cloud does not wait, so neither does
// this: not for the budget, a turn, a pause or a hold. With a notice of two minutes at 3:00:00, and a TTL of 30 s:
//
//	3:00:00  it leaves the shared names, beforeLeaving starts, and its replacement is launched
//	3:01:10  the replacement has converged and gets the slot's name
//	3:01:40  that name has expired from caches, and the machine is deleted; the cloud would have done so at 3:02:00
//
// With kept disks the two cannot overlap. The machine is deleted at 3:00:30, or when beforeLeaving has ended, and the next one is launched
// then.
func (p *planner) planReclaim(ps *poolState, m *provisionrv1.Machine) bool {
	switch phase := m.GetStatus().GetPhase(); {
	case !p.reclaimed(m), phase == failed:
		return false
	// A machine that is still booting, or has not taken over its slot, has no clients to wait for.
	case phase < converging, ps.replacements[m.GetMetadata().GetName()]:
		p.move(m, p.exitPhase(ps, m), reclaimedReason, time.Time{})
	case p.postponesReclaimDrain(ps, m):
		return false
	default:
		set := SetPhase(m, draining, reclaimedReason, time.Time{})
		set.Failure = noticeFailure(m, p.describeReclaim(ps, m))
		set.Failure.Since = timestamppb.New(p.now)
		p.setPhase(set)
	}
	return true
}

// postponesReclaimDrain reports whether a reclaimed machine should stay in the pool's shared DNS names for the moment, because they contain
// no machine that is not being reclaimed. It stays only while there is still time to drain before the announced end, and only if that
// does not delay its replacement.
func (p *planner) postponesReclaimDrain(ps *poolState, m *provisionrv1.Machine) bool {
	end, policy := m.GetStatus().GetNotice().GetAt(), ps.pool.GetSpec().GetRollout()
	switch {
	// Drain at once if the time of the end is unknown, or if the machine is not serving normally anyway.
	case end == nil, !ps.undisturbed(m), p.stopped(m):
		return false
	// Also drain at once if the replacement needs this machine's disks or address (Exclusive), if the machine could accept new jobs, or
	// if another machine will go on serving.
	case p.replaceDecision(ps, m).Exclusive, ps.pool.GetSpec().GetJobs() != nil, ps.hasLastingServer(p):
		return false
	}
	needs := max(p.cacheTime(m), poolview.DrainLimit(m))
	if len(policy.GetBeforeLeaving())+len(p.Snapshot.BeforeLeaving(ps.name)) > 0 {
		needs = max(needs, leaveWithin(policy))
	}
	return !p.due(end.AsTime().Add(-needs - reclaimSlack))
}

// undisturbed reports whether the holder of a member slot is ready and serves, and nobody is working on it.
func (ps *poolState) undisturbed(m *provisionrv1.Machine) bool {
	s := ps.view.Slot(m.GetSpec().GetIndex())
	return s.Member && s.Works() && s.Serving && s.Turn == nil && s.Hold == nil
}

// hasLastingServer reports whether the pool has a serving machine that the provider is not reclaiming.
func (ps *poolState) hasLastingServer(p *planner) bool {
	if ps.lasting == nil {
		ps.lasting = new(ps.anySlot(func(s poolview.Slot) bool { return poolview.Serves(s.Holder) && !p.reclaimed(s.Holder) }))
	}
	return *ps.lasting
}

// drainReclaimed plans the next step of a spot machine that is draining and that its provider is reclaiming. The drain may have begun
// before the provider's notice, for another reason.
func (p *planner) drainReclaimed(ps *poolState, m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	s := ps.slots[m.GetSpec().GetIndex()]
	forNotice := status.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_NOTICE
	notReplaced := forNotice && m == s.holder && !ps.safety.repair
	switch taken := p.stopped(m) && !p.Presence[id].Connected; {
	// The provider has taken the machine, but repairs are disabled. Keep the record, and only update its message.
	case taken && notReplaced:
		if next := p.describeReclaim(ps, m); next != status.GetFailure().GetNext() { // Repair was disabled after the notice.
			set := keepPhase(m)
			set.Failure = noticeFailure(m, next)
			set.Failure.Since = status.GetFailure().GetSince()
			p.setPhase(set)
		}
	case taken:
		// Nothing is left to wait for, not even with rollout.mustDrain.
		if _, unfinished := p.drained(ps, m, p.removal(m)); unfinished {
			p.record(event.LeaveFailed.New(m, "the provider took "+m.GetSpec().GetSlot()+" away before beforeLeaving was seen to end"))
		}
		p.add(Action{Op: Move, Machine: id, Phase: SetPhase(m, terminating, "the provider has reclaimed it", time.Time{}), EndsLeave: true})
	// Continue the drain, but do not delete the machine when the drain is complete.
	case notReplaced, forNotice && p.stillReachedBySlotName(ps, s, m):
		p.advanceDrain(ps, m, p.removal(m))
	default:
		p.drain(ps, m)
	}
}

// stillReachedBySlotName reports whether a reclaimed machine should keep running because clients may still reach it through the slot's DNS
// name. It returns false if the machine has resources, such as disks, that its replacement needs.
func (p *planner) stillReachedBySlotName(ps *poolState, s *slot, m *provisionrv1.Machine) bool {
	if s.holder == nil || p.replaceDecision(ps, m).Exclusive {
		return false
	}
	next := s.holder.GetStatus()
	return next.GetPhase() != ready || !p.due(next.GetSince().AsTime().Add(p.cacheTime(m)))
}

// describeReclaim says what happens to a machine that drains because it is reclaimed.
func (p *planner) describeReclaim(ps *poolState, m *provisionrv1.Machine) string {
	switch {
	case !ps.safety.repair:
		return "safety.repairDisabled prevents its replacement, even once the provider has taken it away; " +
			"`provisionr delete machine " + m.GetMetadata().GetName() + "` replaces it"
	case p.replaceDecision(ps, m).Exclusive:
		return "it is deleted once it has drained, and then its replacement starts; its data is lost" + p.replaceDecision(ps, m).Exceptions()
	}
	return "it is replaced while it drains; its data is lost"
}
