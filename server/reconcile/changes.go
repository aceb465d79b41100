package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/change"
	"github.com/provisionr/provisionr/server/state"
)

// planRollout turns the steps that package change plans for the pool into actions.
func (b *budget) planRollout(p *planner) {
	plan := b.rolloutInput(p).Plan(p.now)
	if !plan.Wake.IsZero() {
		p.due(plan.Wake)
	}
	name, generation := b.pool.GetMetadata().GetName(), b.pool.GetMetadata().GetGeneration()
	if plan.Held != "" {
		p.warn("ChangeHeld", name, nil, "a change waits: "+plan.Held)
	}
	steer := func(s *raftlogv1.SteerRollout) {
		s.Pool, s.Generation = name, generation
		p.add(Action{Op: Steer, Pool: name, Steer: s})
	}
	for _, s := range plan.Steps {
		switch s.Op {
		case change.Begin:
			b.interrupt(p, s)
		case change.End:
			p.add(Action{Op: EndTurn, Machine: s.Machine, Pool: name, Since: p.Snapshot.Machine(s.Machine).GetStatus().GetTurn().GetSince()})
		case change.Release:
			p.add(Action{Op: Release, Pool: name, Generation: generation, Machines: s.Machines})
		case change.Halt:
			steer(&raftlogv1.SteerRollout{Halted: &s.Reason, Failed: s.Slot})
		case change.Resume:
			steer(&raftlogv1.SteerRollout{Halted: new(string)})
		case change.Undo:
			p.add(Action{Op: Undo, Pool: name, Generation: generation, Reason: s.Reason})
		case change.Resize:
			steer(&raftlogv1.SteerRollout{Members: &s.Members})
		case change.Done:
			steer(&raftlogv1.SteerRollout{Done: true})
		case change.Ask:
			p.add(Action{Op: Examine, Pool: name})
		}
	}
}

// interrupt starts a machine's turn: a replacement, a reboot or a change in place.
func (b *budget) interrupt(p *planner, s change.Step) {
	m := p.Snapshot.Machine(s.Machine)
	switch s.Kind {
	case change.Replace:
		p.removeMachine(b, m, "replaced: "+s.Reason, true)
	case change.Reboot:
		a := Action{
			Op: Reboot, Pool: b.pool.GetMetadata().GetName(), Machine: s.Machine, BootID: m.GetStatus().GetAgent().GetBootId(), Reason: s.Reason,
			Deadline: p.now.Add(RebootDeadline), Later: b.needsDrain(p),
		}
		if a.Later {
			a.Deadline = a.Deadline.Add(maxDrain + leaveWithin(b.pool.GetSpec().GetRollout()))
		}
		p.add(a)
	default:
		p.add(Action{Op: BeginTurn, Pool: b.pool.GetMetadata().GetName(), Machine: s.Machine, Reason: s.Reason, Deadline: s.Deadline})
	}
}

// rolloutInput builds the input for package change.
func (b *budget) rolloutInput(p *planner) change.Pool {
	c := change.Of(p.Snapshot, b.pool)
	c.Leaving, c.Taken, c.Health = b.leaving, b.taken, p.Health[c.Name]
	c.Done = c.Done || !p.hasTurns
	for number := range state.Numbers(b.pool) {
		c.Slots = append(c.Slots, b.rolloutSlot(p, number))
	}
	for _, m := range b.leavers {
		if done, _ := p.drained(b, m, m.GetStatus().GetSince().AsTime()); !done || m.GetStatus().GetPhase() != draining {
			c.Leaver = m.GetSpec().GetSlot()
		}
	}
	return c
}

// allUpToDate reports whether every member of the pool is up to date and none has a turn.
func (b *budget) allUpToDate(p *planner) bool {
	return !slices.ContainsFunc(b.rolloutInput(p).Slots, func(s change.Slot) bool { return !s.UpToDate || s.Turn != nil })
}

func (b *budget) rolloutSlot(p *planner, index uint32) change.Slot {
	s := b.slots[index]
	if s == nil {
		s = &slot{}
	}
	out := change.Slot{Name: fmt.Sprintf("%s-%d", b.pool.GetMetadata().GetName(), index), Index: index, Wanted: b.generationOf(index), Served: !p.hasTurns || p.served[index]}
	m := s.holder
	if m == nil {
		return out
	}
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	phase := status.GetPhase()
	switch phase {
	case converging, ready, degraded, unreachable:
		out.Machine = id
	case draining, terminating:
		out.Away = true
		return out
	default:
		return out
	}
	settled := p.settled(m)
	out.IgnoresTurns = p.hasTurns && !status.GetAgent().GetTakesTurns()
	out.Wanted, out.Proven, out.ProvenAt = state.Wanted(b.pool, m), status.GetProvenGeneration(), status.GetProvenAt().AsTime()
	if !p.hasTurns {
		out.Proven = out.Wanted // This feature level does not record proven generations.
	}
	out.Reported, out.Turn = status.GetAgent().GetReported().AsTime(), status.GetTurn()
	if w, ok := p.works[id]; ok && w.Settles {
		// Check results from before the workflow step ended are stale.
		out.Reported = later(out.Reported, w.Machine.GetEnded().AsTime())
	}
	out.Away = status.GetReboot() != nil || phase == ready && out.Turn == nil && p.recall(id).MayInterrupt
	// An agent that predates turns may interrupt its service whenever it converges.
	out.Ready = phase == ready && (settled || p.hasTurns && !out.IgnoresTurns)
	out.Served = out.Served || phase == ready
	// Skip machines that may or may not be serving: those that just came back, and older agents that are converging.
	if !p.busy[id] && (out.Ready || phase == degraded) {
		out.Want = b.want(p, s)
	}
	out.Busy = state.MayBeBusy(m) || p.awaitsSurvey(b, m, out.Want.Kind)
	out.UpToDate = phase == ready && settled && !p.busy[id] && !p.behind(b, m) && out.Want.Kind == change.Nothing && status.GetReboot() == nil
	switch {
	case phase == degraded || phase == unreachable:
		out.Failing, out.Since, out.Silent = cmp.Or(status.GetReason(), state.PhaseName(phase)), status.GetSince().AsTime(), phase == unreachable
	case status.GetAgent().GetFailed():
		out.Failing, out.Since = status.GetAgent().GetMessage(), p.recall(id).BehindSince
	case phase == ready && settled && p.behind(b, m):
		if v, why := p.judge(b.poolFor(p, m), m); v == unmet {
			out.Failing, out.Since = why, later(p.recall(id).BehindSince, status.GetAgent().GetReported().AsTime())
		}
	}
	if s.outdated != "" && b.failures[try{index, out.Wanted}] == 0 {
		// The deadline applies to the heir. Waiting for room within maxSurge is not a failure.
		out.Behind = p.recall(s.heir.GetMetadata().GetName()).BehindSince
	} else if !out.UpToDate {
		out.Behind = p.recall(id).BehindSince
	}
	return out
}

// want returns the interruption that a slot's machine needs, if any.
func (b *budget) want(p *planner, s *slot) change.Want {
	m := s.holder
	status := m.GetStatus()
	if w, ok := p.works[m.GetMetadata().GetName()]; ok && !w.Settles {
		return wantOf(w, m)
	}
	if why := p.outdated(b, m); why != "" {
		// A machine that is not ready is left to repair, and one that gets an heir waits for it.
		if status.GetPhase() != ready || s.heir != nil || s.outdated != "" || s.noticed != "" {
			return change.Want{}
		}
		return change.Want{Kind: change.Replace, Reason: why}
	}
	if waits := status.GetAgent().GetInterrupts(); len(waits) > 0 {
		return change.Want{Kind: change.InPlace, Reason: firstOf(waits)}
	}
	if why := b.mustReboot(p, m); why != "" {
		return change.Want{Kind: change.Reboot, Reason: why}
	}
	return change.Want{}
}

// wantOf returns the interruption that a workflow step needs. A machine that has already rebooted is not rebooted again.
func wantOf(w state.Work, m *provisionrv1.Machine) change.Want {
	reason := fmt.Sprintf("step %s of run %s", w.Step.GetName(), w.Run.GetMetadata().GetName())
	switch {
	case w.Action == "reboot" && w.Machine.GetBootId() == m.GetStatus().GetAgent().GetBootId():
		return change.Want{Kind: change.Reboot, Reason: reason}
	case w.Action == "replace":
		return change.Want{Kind: change.Replace, Reason: reason}
	}
	return change.Want{Kind: change.InPlace, Reason: reason}
}

// firstOf returns the first item, and notes whether there are more.
func firstOf(all []string) string {
	if len(all) == 1 {
		return all[0]
	}
	return all[0] + ", and more"
}
