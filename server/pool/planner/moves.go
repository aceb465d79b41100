package planner

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// relocation is the progress of a slot's move to a machine that is in another place (provider or network), or that needs the slot's data.
// The replacement is launched and prepared while the old machine, the holder, still serves. The holder then needs a turn, the rollout's
// permission to interrupt it, and the replacement takes over in the given [replace.Order].
type relocation struct {
	// drained is set if the holder has finished draining and still has the slot's name.
	drained bool
	// cleared is set if the replacement only waits for the holder's turn.
	cleared bool
	// doing may describe the replacement's remaining work, unless cleared is set.
	doing string
}

// awaitsReplacement reports whether a machine is a holder that stays until its slot has moved to a replacement.
func (s *slot) awaitsReplacement(m *provisionrv1.Machine) bool {
	return m == s.holder && s.Moves && s.outdated != ""
}

// planArrival plans the next step of a replacement that is being configured at the destination, and records in its status why it cannot
// take over yet. Once the replacement is prepared it has no deadline, because the holder's turn may be days away.
func (p *planner) planArrival(ps *poolState, s *slot) {
	m := s.replacement
	if s.prepared = p.prepared(ps, m); !s.prepared {
		// A connected replacement without a deadline was prepared before, and is only applying a later change. Leave it alone unless it
		// is outdated or failing.
		catchesUp := m.GetStatus().GetDeadline() == nil && p.Presence[m.GetMetadata().GetName()].Connected
		if !catchesUp || p.outdatedReason(ps, m) != "" || p.diagnoseReplacement(ps, m).failure != nil {
			p.planStartup(ps, m)
		}
		return
	}
	var d diagnosis
	if state.PlaceOf(m) != state.PlaceOf(s.holder) {
		d.failure, s.prepared = p.routeObstacle(s)
	}
	if d.failure == nil {
		d.failure = p.copyFailure(s)
	}
	p.storeDiagnosisAndDeadline(m, d, nil)
}

// diagnoseReplacement returns the diagnosis of a converging replacement, ignoring failures caused by not having the slot's name yet.
func (p *planner) diagnoseReplacement(ps *poolState, m *provisionrv1.Machine) diagnosis {
	objection, _ := p.judgeReplacement(ps, m)
	if !p.converged(m) && poolview.SeverityOf(objection) != poolview.Final {
		objection = nil // Proofs are expected to fail until the agent has converged.
	}
	return p.diagnose(ps, m, objection)
}

// servicesStopped reports whether a holder in standby has stopped its services. If no data is being copied, it also returns true once
// rollout.leaveWithin has passed.
func (p *planner) servicesStopped(ps *poolState, s *slot) bool {
	status := s.holder.GetStatus()
	if agent := status.GetAgent(); agent.GetConverged() && agent.GetDesiredHash() == p.DesiredHash(s.holder.GetMetadata().GetName()) {
		return true
	}
	return !s.copying() && p.due(status.GetStandby().AsTime().Add(leaveWithin(ps.pool.GetSpec().GetRollout())))
}

// stopsWithoutWaiting reports whether a holder that drains for a move can skip waiting for DNS caches. For example, in a pool of one
// whose replacement starts only after the holder has stopped, clients have no other address to use, so waiting would only prolong the
// outage.
func (p *planner) stopsWithoutWaiting(m *provisionrv1.Machine) bool {
	if m.GetStatus().GetPhase() != draining {
		return false
	}
	pool, slot := p.Snapshot.Pool(m.GetSpec().GetPool()), p.Snapshot.Slot(m.GetSpec().GetSlot())
	if slot.GetHolder() != m.GetMetadata().GetName() {
		return false
	}
	alone := pool.GetSpec().GetSize() == 1 && state.IsMember(pool, slot.GetIndex()) && len(pool.GetSpec().GetRoles()) == 0
	stopsFirst := p.Snapshot.Machine(slot.GetHeir()).GetStatus().GetStandby() != nil
	// A holder in standby is already stopping its services, so waiting would not help its clients either.
	return alone && stopsFirst || state.TakesNoWrites(m)
}

// advanceMove plans the next step towards a prepared replacement. If that needs a turn, it only sets s.cleared.
func (ps *poolState) advanceMove(p *planner, s *slot) {
	// A move takes several plans, each of which gets further down this function. Standby means that the holder has been told to keep
	// its services stopped.
	phase, standsBy := s.holder.GetStatus().GetPhase(), s.holder.GetStatus().GetStandby() != nil
	if !s.prepared || phase == draining && !s.drained {
		return
	}
	if standsBy && !p.servicesStopped(ps, s) {
		s.doing = "its agent has yet to stop its services"
		return
	}
	if s.doing = p.copyObstacle(ps, s); s.doing != "" {
		return
	}
	if phase != draining {
		// A holder with a disconnected agent may still serve, so planRepair decides about it. A provider does not wait for a turn.
		if s.cleared = s.Announced == ""; !s.cleared && phase != unreachable {
			p.move(s.holder, draining, "replaced: "+s.Announced, time.Time{})
		}
		return
	}
	if s.doing = p.finalBackupObstacle(ps, s.holder); s.doing != "" {
		return
	}
	// The holder has drained, and its services must stop before the replacement takes over. Tell it to stop them. Those of a
	// closed holder have no clients, and stop while the replacement restores its data.
	if !state.TakesNoWrites(s.holder) && s.Order == replace.StopThenRename {
		set := keepPhase(s.holder)
		set.StandBy = true
		p.setPhase(set)
		return
	}
	s.cleared = true
	p.handOver(s, s.outdated)
}

// moveTurn returns the turn that a holder needs when its replacement is cleared.
func (s *slot) moveTurn() rollout.Want {
	if s.Order != replace.RenameThenDrain {
		return rollout.Want{Kind: rollout.Replace, Reason: s.outdated}
	}
	return rollout.Want{Kind: rollout.HandOver, Reason: s.outdated}
}

// beginMove starts the turn of a holder that awaits a replacement.
func (p *planner) beginMove(s *slot, step rollout.Step) {
	if step.Kind == rollout.HandOver {
		a := p.handOverAction(s, step.Reason)
		a.InTurn = true
		p.add(a)
		return
	}
	set := SetPhase(s.holder, draining, "replaced: "+step.Reason, time.Time{})
	set.InTurn = true
	p.setPhase(set)
}

// createMoveReplacements plans to create replacements for slots that move, in rollout order. surge is the number of extra machines that already
// exist, and may grow to the slot's limit. Replacing a holder that is out of service is counted as a repair instead, because that
// holder would block the turns of the others.
func (ps *poolState) createMoveReplacements(p *planner, slots []*slot, surge int) {
	r := ps.rollout
	serves := func(s *slot) bool { return poolview.Works(s.holder) }
	repairs := 0
	for _, s := range ps.considered {
		if s.awaitsReplacement(s.holder) && s.replacement != nil && !serves(s) {
			repairs++
		}
	}
	ps.sortByLast(p, slots)
	for _, s := range slots {
		wanted := state.Wanted(ps.pool, s.holder)
		drains := s.holder.GetStatus().GetPhase() == draining
		rolloutStopped := r.Brakes(s.holder.GetSpec().GetSlot()).Stop(brake.BeginMove)
		switch {
		case wanted != r.Generation && wanted != r.Settled: // A later change has yet to reach it.
			if !rolloutStopped && drains { // The next wave waits for this drain, so release the change here.
				p.add(Action{Op: Release, Pool: ps.name, Generation: r.Generation, Machines: []string{s.row.GetHolder()}})
			}
		// Wait if the rollout is stopped, unless the holder is already draining. A serving holder also waits while no extra machine
		// is allowed.
		case rolloutStopped && !drains, serves(s) && surge >= s.Surge:
		case !serves(s) && !drains && repairs >= max(1, ps.safety.maxUnavailable): // Repairs wait for one that drains.
		case !ps.hasRoom(p, s, wanted):
			ps.crowded = cmp.Or(ps.crowded, s)
		case serves(s) && !ps.knowsLast(p):
		case serves(s):
			surge++
			ps.makeReplacement(p, s.index)
		default:
			repairs++
			ps.makeReplacement(p, s.index)
		}
	}
}

// describeMove adds a slot's move to the input for package rollout.
func (ps *poolState) describeMove(p *planner, s *slot, out *rollout.Slot) {
	for _, m := range s.machines {
		if s.holder != nil && LiveRecord(m) && state.PlaceOf(m) != state.PlaceOf(s.holder) {
			out.Remains = fmt.Sprintf("machine %s at %s is %s", m.GetMetadata().GetName(), state.PlaceOf(m), state.PhaseName(m.GetStatus().GetPhase()))
		}
	}
	if s.Recovers {
		out.Failure = nil // A failure at the old place is not the new generation's fault.
	}
	// A failing machine that stays only to hand its data over must not halt the change that may mend its slot.
	if s.Carrier != replace.NoCarrier && s.Cause != replace.None && !s.Misplaced && !poolview.Works(s.holder) {
		out.Failure = nil
	}
	if !s.awaitsReplacement(s.holder) {
		return
	}
	// A holder that has yet to move is reported as idle (AtRest) only so that a turn for another purpose, such as a workflow step, can
	// end.
	out.Wanted, out.AtRest, out.BehindSince = state.Wanted(ps.pool, s.holder), out.AtRest && out.Turn != nil, time.Time{}
	if out.Proven == out.Wanted {
		out.Proven = 0 // It has recovered the slot's data with that generation.
	}
	out.Move = &rollout.Move{HasReplacement: s.replacement != nil, Doing: s.doing}
	if s.replacement == nil || findings.Leaves(s.replacement) {
		return
	}
	id, status, move := s.replacement.GetMetadata().GetName(), s.replacement.GetStatus(), out.Move
	move.To, move.Failure, move.FailedReplacements =
		state.PlaceOf(s.replacement).String(), state.WithRepair(s.replacement).GetStatus().GetFailure(),
		s.failedLaunches(s.replacement.GetSpec().GetPoolGeneration())
	if state.PlaceOf(s.replacement) == state.PlaceOf(s.holder) {
		move.To = "a new machine"
	}
	if f, diagnosed := p.failures[id]; diagnosed {
		move.Failure = f
	}
	if !s.prepared {
		move.BehindSince, move.Doing = p.replacementBehind(s, move.Failure), "its replacement is "+state.PhaseName(status.GetPhase())
	}
}

// replacementBehind returns since when a slot's replacements have not been fit to take over, or zero if its replacement only catches up
// with a change.
func (p *planner) replacementBehind(s *slot, f *provisionrv1.Failure) time.Time {
	replacement := s.replacement
	if phase := replacement.GetStatus().GetPhase(); phase == converging || phase == unreachable {
		since := p.memoryOf(replacement.GetMetadata().GetName()).BehindSince
		if f != nil {
			since = times.Earliest(since, f.GetSince().AsTime())
		}
		return since
	}
	since := replacement.GetMetadata().GetCreated().AsTime()
	for _, m := range s.machines {
		// Evidence is the diagnostics of a failed boot, so m is an earlier, failed attempt with the same generation.
		if m.GetStatus().GetEvidence() != nil && m.GetSpec().GetPoolGeneration() == replacement.GetSpec().GetPoolGeneration() {
			since = times.Earliest(since, m.GetMetadata().GetCreated().AsTime())
		}
	}
	return since
}

// reportMoveWithoutRoom reports to the rollout that a move is stuck, for the first slot whose destination has no room for a replacement. The result
// is not cached in the slot, because the slot is not planned again when room becomes available.
func (ps *poolState) reportMoveWithoutRoom(p *planner, slots []rollout.Slot) {
	if ps.crowded == nil {
		return
	}
	pool := state.At(ps.targetPool(p, ps.crowded.holder), ps.crowded.To.GetProvider())
	if i := slices.IndexFunc(slots, func(s rollout.Slot) bool { return s.Index == ps.crowded.index }); i >= 0 {
		slots[i].Move = &rollout.Move{
			To: poolview.Places(p.Snapshot.NamedPlaces(pool)), BehindSince: ps.rollout.Since,
			Doing: state.Sentence(p.Snapshot.CheckRoomForMachine(pool)),
		}
	}
}

// successorGeneration returns the generation that the next machine would get if m, which has not finished starting, were discarded.
func (ps *poolState) successorGeneration(p *planner, m *provisionrv1.Machine) uint64 {
	switch s := ps.slots[m.GetSpec().GetIndex()]; {
	case m == s.replacement: // This must agree with makeReplacement, or replacements are created and discarded without end.
		return state.Wanted(ps.pool, s.holder)
	case p.replaceDecision(ps, m).Recovers:
		return m.GetSpec().GetPoolGeneration()
	}
	return ps.generationOf(p, m.GetSpec().GetIndex())
}
