package poolview

import (
	"cmp"
	"slices"
	"sync"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
)

// A slotRecord is a slot with all of its machines, including replacements and those that are gone.
type slotRecord struct {
	// stays is false if the slot is beyond the pool's size.
	stays bool
	// idle is set if the slot stays and has a single machine, which is ready and has nothing to do except perhaps prove a generation.
	// Most slots are idle during a rollout, and a survey need not read their machines.
	idle bool
	Slot
	machines []*provisionrv1.Machine
}

// addRecord adds a slot to the census, the input of a [survey]. If the slot has a single machine, which is up to date and has nothing
// to do, the slot is only counted as "resting".
func (c *census) addRecord(p *provisionrv1.Pool, slot Slot, machines []*provisionrv1.Machine) {
	stays, agent := slot.Member && state.Stays(p, slot.Index), slot.Holder.GetStatus().GetAgent()
	alone := !slices.ContainsFunc(machines, func(m *provisionrv1.Machine) bool { return m != slot.Holder && m.GetStatus().GetPhase() != gone })
	awaitsTurn := len(agent.GetInterrupts()) > 0 || slot.Holder.GetStatus().GetRequestedReboot() != nil
	busy := slot.disturbed() || awaitsTurn || removalRequested(slot.Holder) || hasRefusal(slot.Holder)
	idle := stays && slot.Ready && alone && !busy && !slot.Fails()
	switch {
	case idle && slot.UpToDate:
		c.resting++
		c.restingSince = max(c.restingSince, slot.ProvenAt.Unix(), slot.Holder.GetStatus().GetSince().GetSeconds())
	// An index that has no slot is recorded only while it still has a machine.
	case slot.Name != "" || !alone:
		c.records = append(c.records, &slotRecord{stays, idle, slot, machines})
	}
}

// removalRequested reports whether somebody has asked to replace or delete a machine.
func removalRequested(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetReplace() != "" || m.GetMetadata().GetDeleted() != nil
}

func hasRefusal(m *provisionrv1.Machine) bool {
	return slices.ContainsFunc(m.GetStatus().GetWarnings(), loss.IsRefusal)
}

// A survey compares all slots of a pool with a goal: the generation (version of the pool's spec) that a caller waits for. It counts the
// machines that have "proven" that generation, meaning that they were verified to match it, and collects the obstacles from which
// [survey.conditions] computes the pool's conditions. A pool is "settled" when it is up to date and no work remains.
//
// For example, with minSize 1, if web-1 has proven the goal, web-2 is ready on an older generation and web-3 cannot be launched, then
// proven is 1, web-2 is behind and awaited, and web-3 is excused.
type survey struct {
	view   *Pool
	pool   *provisionrv1.Pool
	census census
	goal   Goal
	// size is the pool's size, excluding machines that an autoscaler added after the goal's generation. minReady is how many of them
	// must be ready.
	size, minReady int
	// change returns the revision that introduced the goal's machine configuration. It is older than the goal if, for example, the
	// later generations only resized the pool.
	change func() *provisionrv1.Revision

	// ready counts the machines that are ready and not rebooting, and proven the ready ones that have the generation. renewing counts the
	// slots that proved it during the wait and whose machines are now being replaced as a matter of routine.
	ready, proven, renewing, behind int
	// Each of these is the first obstacle of its kind. A leftover only keeps the pool from being settled.
	restart, leftover, failingCheck *obstacle
	// awaited are the slots that keep the pool from being settled. excused are slots that are not ready, but block the pool only if too
	// few machines are ready.
	awaited, excused []*slotRecord
	// refused are the machines with a warning that they may not be deleted.
	refused []*provisionrv1.Machine
}

func (v *Pool) survey(c census, goal Goal) *survey {
	p := v.record
	c.noRoom = v.lackOfRoom(c)
	c.delay = v.delay(c)
	current := p.GetMetadata().GetGeneration()
	goal.Generation = cmp.Or(goal.Generation, current)
	if goal.Generation < current && !autoscales(p) && firstWithSameContent(v.snapshot, p, current).GetGeneration() <= goal.Generation {
		goal.Generation = current // A resize continues the generation, so the wait follows it.
	}
	s := &survey{view: v, pool: p, census: c, goal: goal}
	s.change = sync.OnceValue(func() *provisionrv1.Revision { return firstWithSameContent(v.snapshot, p, goal.Generation) })
	s.size = int(p.GetSpec().GetSize())
	if autoscales(p) {
		s.size = min(s.size, int(v.snapshot.PoolAt(p, goal.Generation).GetSpec().GetSize()))
	}
	s.minReady = s.size
	if p.GetSpec().MinSize != nil {
		s.minReady = min(s.size, int(p.GetSpec().GetMinSize()))
	}
	s.ready, s.proven = c.resting, c.resting
	for _, r := range c.records {
		s.addSlot(r)
	}
	if why := v.Health(); why != "" && v.Available > 0 {
		s.failingCheck = newObstacle(checksFailing, "%s", why)
	}
	return s
}

func autoscales(p *provisionrv1.Pool) bool { return p.GetSpec().GetScaling() != nil }

// firstWithSameContent returns the oldest revision from which nothing has changed on machines up to a generation.
func firstWithSameContent(s *state.Snapshot, p *provisionrv1.Pool, generation uint64) (first *provisionrv1.Revision) {
	for _, r := range slices.Backward(s.RevisionsOf(p)) {
		switch {
		// Skip the revisions after the requested generation.
		case r.GetGeneration() > generation:
		// Start at the requested generation, and step back while the history has no gap and the machines' configuration is the same. A
		// revision also covers the resizes that followed it.
		case first == nil, r.GetGeneration()+r.GetResizes()+1 == first.GetGeneration() && state.SameOnMachines(r, first):
			first = r
		default:
			return first
		}
	}
	return first
}

// enoughProven reports whether minSize machines have proven the generation.
func (s *survey) enoughProven() bool {
	// Slots in routine replacement (renewing) count too, but at least one proven machine must be ready.
	return s.proven+s.renewing >= s.minReady && s.proven >= min(1, s.minReady)
}

func (s *survey) addSlot(r *slotRecord) {
	s.ready += countIf(r.Member && r.Ready && !r.Interrupting, 1)
	if !r.idle {
		s.addLeftovers(r)
	}
	if !r.stays {
		return
	}
	var awaited bool
	if hasServed := r.Ready || r.Proven != 0; hasServed && !r.Leaving {
		awaited = s.addMachine(r)
	} else {
		awaited = s.addVacancy(r)
	}
	if awaited {
		s.awaited = append(s.awaited, r)
	} else if !r.Ready {
		s.excused = append(s.excused, r)
	}
}

// addLeftovers records the machines of a slot that have yet to be deleted, and those whose deletion was refused.
func (s *survey) addLeftovers(r *slotRecord) {
	for _, m := range r.machines {
		if hasRefusal(m) {
			s.refused = append(s.refused, m)
		}
		if s.leftover == nil && s.mustGo(r, m) {
			s.leftover = newObstacle(oldMachinesRemain, "%s", join("the old machine of "+m.GetSpec().GetSlot()+" is not gone yet", s.census.delay))
		}
	}
}

// addMachine counts a slot whose machine is or was in service, and reports whether the pool waits for it.
func (s *survey) addMachine(r *slotRecord) bool {
	// The pool may have a newer generation than the goal. A machine that has proven the goal then suffices, although it is not up to
	// date.
	provedGoal := r.Ready && r.Proven >= s.goal.Generation && r.Proven < s.pool.GetMetadata().GetGeneration()
	switch {
	case r.UpToDate, provedGoal && r.Unbalanced == nil && !awaitsMove(s.pool, r.Holder):
		s.proven++
	// A machine that is not ready is behind only if it has never proven the change. Otherwise it is counted as neither proven nor
	// behind.
	case r.Ready, r.Proven < s.change().GetGeneration():
		s.behind++
		return true
	}
	switch {
	case r.Interrupting:
		setFirstObstacle(&s.restart, machinesRestarting, r.Name, "is rebooting")
	case r.Turn != nil:
		setFirstObstacle(&s.restart, machinesRestarting, r.Name, "is being interrupted: "+r.Turn.GetReason())
	case r.Holder.GetStatus().GetRequestedReboot() != nil:
		setFirstObstacle(&s.leftover, machinesRestarting, r.Name, "waits until it may reboot")
	case r.Ready && len(r.Holder.GetStatus().GetAgent().GetInterrupts()) > 0:
		setFirstObstacle(&s.leftover, machinesRestarting, r.Name, "waits until it may restart a service")
	default:
		return false
	}
	return true
}

// setFirstObstacle stores an obstacle about a slot in first, unless first is already set.
func setFirstObstacle(first **obstacle, reason provisionrv1.ConditionReason, slot, what string) {
	if *first == nil {
		*first = newObstacle(reason, "%s %s", slot, what)
	}
}

// addVacancy counts a slot whose next machine has yet to come up, and reports whether the pool waits for it.
func (s *survey) addVacancy(r *slotRecord) bool {
	last := r.lastInService()
	autoscaledSinceGoal := autoscales(s.pool) && s.goal.Generation < s.pool.GetMetadata().GetGeneration()
	switch {
	case last != nil && s.leftWithoutChange(last):
		s.behind++ // The change may yet fail on the next machine.
		return true
	case last != nil && s.isRoutineReplacement(last):
		s.renewing += countIf(s.provedDuringWait(last) && !r.Fails() && !r.launchFailed(), 1)
	// The slot cannot get a machine, which blocks the pool only if too few machines are ready.
	case r.launchFailed(), r.Holder == nil && s.census.noRoom != "":
	case autoscaledSinceGoal && (r.Holder == nil || r.Holder.GetSpec().GetPoolGeneration() > s.goal.Generation):
		// The autoscaler added this slot after the goal's generation.
	default:
		setFirstObstacle(&s.leftover, machinesBehind, r.Name, "is not ready yet")
		return true
	}
	return false
}

// lastInService returns the machine that served in the slot last, or nil.
func (r *slotRecord) lastInService() (last *provisionrv1.Machine) {
	for _, m := range r.machines {
		if r.Served && state.Served(m) && (last == nil || m.GetStatus().GetProvenAt().AsTime().After(last.GetStatus().GetProvenAt().AsTime())) {
			last = m
		}
	}
	return last
}

// launchFailed reports whether the slot has no machine because one could not be launched.
func (r *slotRecord) launchFailed() bool {
	status := r.Holder.GetStatus()
	if r.Holder == nil || r.Leaving {
		return slices.ContainsFunc(r.machines, func(m *provisionrv1.Machine) bool { return findings.Leaves(m) && !state.Served(m) })
	}
	refused := status.GetPhase() <= provisionrv1.Phase_PHASE_LAUNCHING && (r.Failure != nil || status.GetAttempt() > 1)
	return refused || status.GetPhase() == failed
}

// leftWithoutChange reports whether a machine left during the rollout before it had proven the change, other than because of a notice
// from its provider.
func (s *survey) leftWithoutChange(m *provisionrv1.Machine) bool {
	status := m.GetStatus()
	goneBefore := status.GetPhase() == gone && status.GetSince().AsTime().Before(s.change().GetAt().AsTime())
	return status.GetProvenGeneration() < s.change().GetGeneration() && !goneBefore && status.GetNotice() == nil
}

func (s *survey) provedDuringWait(m *provisionrv1.Machine) bool {
	status, started := m.GetStatus(), s.goal.Started
	return !started.IsZero() && status.GetProvenGeneration() >= s.goal.Generation && status.GetProvenAt().AsTime().After(started)
}

// replacesRoutinely reports whether a pool replaces machines although nothing has changed or failed. Such a pool may always have a
// replacement in progress.
func replacesRoutinely(p *provisionrv1.Pool) bool {
	return state.MachineTTL(p.GetSpec()) != nil || len(p.GetSpec().GetJobs().GetDone()) > 0 || p.GetSpec().GetSpot() != nil
}

// isRoutineReplacement reports whether replacing a machine is part of the pool's normal work, and neither a change nor a person has asked for it.
func (s *survey) isRoutineReplacement(m *provisionrv1.Machine) bool {
	return replacesRoutinely(s.pool) && !removalRequested(m) && m.GetStatus().GetProvenGeneration() >= s.change().GetGeneration()
}

// mustGo reports whether a machine must be gone before the pool is settled.
func (s *survey) mustGo(r *slotRecord, m *provisionrv1.Machine) bool {
	switch {
	case m.GetStatus().GetPhase() == gone:
		return false
	// The slot's current machine stays, unless a user has asked to replace or delete it.
	case r.stays && m == r.Holder && !r.Leaving:
		return removalRequested(m)
	// The pool has moved away from this machine's provider or network.
	case m.GetSpec().GetPoolGeneration() != s.pool.GetMetadata().GetGeneration() && s.view.snapshot.Misplaced(s.pool, m) != "":
		return true
	case !r.stays:
		// An autoscaler may always have a machine draining. Only those beyond its maximum are part of a change.
		return removalRequested(m) || m.GetSpec().GetIndex() > s.pool.GetSpec().GetScaling().GetMax()
	}
	// Any other machine is leaving, or is not the slot's current machine. Wait for it only if it has served and its replacement is not
	// routine.
	return state.Served(m) && !s.isRoutineReplacement(m)
}
