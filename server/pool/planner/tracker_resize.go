package planner

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

// carryWithin bounds how long a resized pool waits for its [CarryProofs]. After that, each of its machines is planned.
const carryWithin = 5 * time.Second

// resizing is the state that lets the incremental planner, [Tracker], keep its cache of a pool through a resize.
//
// A resize creates a new generation (version) of the pool's spec, and every machine must be recorded as having passed that generation's
// checks, or "proven" it. When a pool grows from 1000 to 1001 machines, however, most desired states stay the same. A single "carry"
// ([CarryProofs]) extends those machines' proofs to the new generation. Only the remaining slots are marked stale, which means that
// they are planned again.
type resizing struct {
	// rewritten is set if the pool or one of its revisions was written after the pool's record was cached.
	rewritten bool
	// carry is the pool's [state.Snapshot.LastCarry] as of that record.
	carry *state.Carry
	// waitsUntil is set while the pool is left out of plans because its CarryProofs is under way.
	waitsUntil time.Time
	// attempted is the generation of the latest CarryProofs that has ended, successfully or not.
	attempted uint64
}

// followPool updates the caches after a write to a pool or to one of its revisions.
func (t *Tracker) followPool(w state.Write, before, after *state.Snapshot) {
	row := cmp.Or(w.Row(after), w.Row(before))
	if row == nil {
		return
	}
	name := state.PoolOf(row)
	ps := t.pools[name]
	if is, ok := w.Row(after).(*provisionrv1.Pool); ok && ps.updateIfOnlyWaitChanged(is) {
		return
	}
	clear(t.firewalls)
	// There is no cached record to refresh, or the write may affect idle slots. A nil entry makes the next plan read the whole pool.
	if ps == nil || ps.pool == nil || w.Table == state.TableRevisions && revisionMatters(w, before, after) {
		t.pools[name] = nil
		return
	}
	ps.rewritten = true
}

// revisionMatters reports whether a write to a revision (the stored spec of one generation) may invalidate the cached plan of an idle
// slot.
func revisionMatters(w state.Write, before, after *state.Snapshot) bool {
	was, _ := w.Row(before).(*provisionrv1.Revision)
	is, _ := w.Row(after).(*provisionrv1.Revision)
	if was == nil || is == nil {
		// A deleted revision matters too, because its readers get the current one in its place.
		r := cmp.Or(was, is)
		return !state.SameOnMachines(r, before.CurrentRevision(before.Pool(r.GetPool())))
	}
	rest := state.ShallowCopy(is)
	rest.Proven, rest.Resizes = was.GetProven(), was.GetResizes()
	return !proto.Equal(was, rest)
}

// outOfDate reports whether the pool's record, its revisions or its carry differ in a snapshot.
func (ps *poolState) outOfDate(s *state.Snapshot) bool {
	return ps.rewritten || ps.carry != s.LastCarry(ps.name)
}

// keepsConfiguration reports whether the pool has at most been resized in a snapshot, with no rollout under way before or after that.
func (ps *poolState) keepsConfiguration(s *state.Snapshot) bool {
	is := s.Pool(ps.name)
	// The shortcut needs both rollout records. It is not used for pools that run jobs.
	if ps.pool.GetRollout() == nil || is.GetRollout() == nil || is.GetSpec().GetJobs() != nil {
		return false
	}
	idle := func(r rollout.Pool) bool { return !rolloutInProgress(r) && len(r.Unproven) == 0 && r.Unresolved == nil }
	return idle(ps.rollout) && state.OnlyResized(ps.pool, is) && idle(rollout.Of(s, is))
}

// planCarry returns the action that records a resize as proven on the machines that it does not affect. It reports false if there are
// none, or if the pool must not wait for that any longer.
func (p *planner) planCarry(ps *poolState) (Action, bool) {
	pool := p.Snapshot.Pool(ps.name)
	from, generation := ps.rollout.Generation, pool.GetMetadata().GetGeneration()
	last := p.Snapshot.LastCarry(ps.name)
	ps.waitsUntil = cmp.Or(ps.waitsUntil, p.now.Add(carryWithin))
	switch {
	// There is no new generation, or its carry has already been attempted or committed.
	case generation == from, generation == ps.attempted, last != nil && last.Generation == generation:
		return Action{}, false
	// The wait has timed out, or the state was restored from a snapshot and the cluster must not act yet.
	case !ps.waitsUntil.After(p.now), brake.Maintain.Waits(p.Snapshot):
		return Action{}, false
	case ps.peers <= 1: // A machine that has proven itself alone needs a peer's proof as soon as there is a peer.
		return Action{}, false
	}
	// A stale slot's machine may have stopped probing its peers, so the proofs that it reported cannot be carried.
	inDoubt := map[string]bool{}
	for _, s := range ps.stale {
		for proof := range p.Snapshot.ProofsBy(s.witness.id) {
			inDoubt[proof.GetMachine()] = true
		}
	}
	a, carried := Action{Op: CarryProofs, Pool: ps.name, ResizedFrom: from, Generation: generation, Reason: allProven}, 0
	for _, s := range ps.ordered {
		if s.idleAndProvenIn(pool) && !inDoubt[s.row.GetHolder()] && p.stillProven(pool, s.holder) {
			carried++
			continue
		}
		// The action lists the exceptions: the machines whose proofs are not carried.
		for m := range p.Snapshot.MachinesAt(ps.name, s.index) {
			if m.GetStatus().GetPhase() != gone {
				a.Machines = append(a.Machines, m.GetMetadata().GetName())
			}
		}
	}
	return a, carried > 0 && len(a.Machines) <= state.MaxProvenTogether
}

// idleAndProvenIn reports whether a slot has no pending work, has a machine whose proofs pass, and is still part of the resized pool.
func (s *slot) idleAndProvenIn(pool *provisionrv1.Pool) bool {
	return !s.stale && !s.unsettled && s.holder != nil && s.proven && len(s.Growths) == 0 && state.IsMember(pool, s.index)
}

// stillProven reports whether the proofs of a machine that was proven before a resize hold for the resized pool. They do not if its
// desired state has changed, as it does for a neighbour of a new slot and for a machine that reads the size or the members.
func (p *planner) stillProven(pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	id := m.GetMetadata().GetName()
	endpointFails := func(e *provisionrv1.PoolEndpoint) bool {
		v, _ := p.judgeEndpoint(pool, m, p.Snapshot.Proof(id, state.EndpointAssumption(e), id))
		return v != proven
	}
	return p.converged(m) && !slices.ContainsFunc(pool.GetSpec().GetEndpoints(), endpointFails)
}

// refreshPool refreshes the cached record of a pool for which [poolState.keepsConfiguration] is true. Idle slots that have proven the
// new generation keep their cached plans. All others become stale.
func (ps *poolState) refreshPool(snapshot *state.Snapshot) {
	pool, buffer, carry := snapshot.Pool(ps.name), ps.rollout.Slots, snapshot.LastCarry(ps.name)
	resized := pool.GetMetadata().GetGeneration() != ps.rollout.Generation || carry != ps.carry
	ps.pool = pool
	ps.safety = safetyOf(pool)
	ps.rollout = rollout.Of(snapshot, pool)
	ps.rollout.Slots = buffer
	ps.resizing = resizing{carry: carry}
	ps.active = true
	ps.needsAll, ps.ending = false, false
	ps.view.SetRecord(pool)
	clear(ps.past)
	clear(ps.agentLevels)
	ps.members = 0
	for _, s := range ps.ordered {
		// Plan a slot again if it has pending work, if it restarted a service in the rollout, or if the carry could not cover it.
		if s.unsettled || s.rollout.Restarted || resized && !s.idleAndProvenIn(pool) {
			ps.markStale(s)
		}
		if s.member = state.IsMember(pool, s.index); s.member && s.row != nil {
			ps.members++
		}
	}
	if !resized {
		return
	}
	for m := range snapshot.MachinesOf(ps.name) {
		if s := ps.slots[m.GetSpec().GetIndex()]; !s.stale && m.GetMetadata().GetName() == s.row.GetHolder() {
			ps.refreshHolder(s, m)
		}
	}
}

// refreshHolder refreshes the cached machine of an idle slot after a resize. Only its proven generation can have changed.
func (ps *poolState) refreshHolder(s *slot, m *provisionrv1.Machine) {
	generation := ps.rollout.Generation
	if m.GetStatus().GetProvenGeneration() != generation {
		ps.markStale(s)
		return
	}
	s.machines[slices.Index(s.machines, s.holder)] = m
	s.holder, ps.holders[s.row.GetHolder()] = m, m
	view := ps.view.Slot(s.index)
	view.Holder, view.Wanted, view.Proven, view.ProvenAt = m, generation, generation, m.GetStatus().GetProvenAt().AsTime()
	ps.view.Set(view)
	s.rollout.Holder, s.rollout.Wanted, s.rollout.Proven, s.rollout.ProvenAt = m, generation, generation, view.ProvenAt
}
