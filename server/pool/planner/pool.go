package planner

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// planPool plans one pool: first the machines of its stale slots, then its free slots, then repairs and rollouts.
func (p *planner) planPool(b *budget) {
	others := p.wake
	p.wake, p.holders, p.replacements = time.Time{}, b.holders, b.replacements
	p.trackWitnesses(b)
	p.beginRound(b)
	p.slots += len(b.stale)
	before := len(p.actions)
	// The highest index goes first when the pool shrinks.
	for _, s := range slices.Backward(b.stale) {
		lost := len(b.lost)
		p.planning(s, func() {
			for _, m := range s.machines {
				p.planMachine(b, m)
			}
		})
		s.restless = s.restless || len(b.lost) > lost
	}
	if b.pool != nil && b.pool.GetMetadata().GetDeleted() == nil {
		p.planExpiry(b)
		p.planSurvey(b)
		p.planScaling(b.pool)
		p.planFreeSlots(b)
		b.spend(p)
	}
	p.endRound(b)
	b.active, b.wake = len(p.actions) > before, p.wake
	p.wake = times.Earliest(others, times.Earliest(b.wake, b.slotsWake))
}

// planning runs a step that concerns one slot, and credits the slot with its actions and with the times that it waits for.
func (p *planner) planning(s *slot, step func()) {
	others, before := p.wake, len(p.actions)
	p.wake = s.wake
	step()
	s.wake, p.wake = p.wake, others
	s.restless = s.restless || len(p.actions) > before
}

// trackWitnesses counts the live holders, and marks the slots whose verdict may have changed because their peers have.
func (p *planner) trackWitnesses(b *budget) {
	peers := b.peers
	for _, s := range b.stale {
		var now witness
		if m := b.holders[s.row.GetHolder()]; p.live(m) {
			now = witness{id: m.GetMetadata().GetName(), generation: m.GetStatus().GetAgent().GetPoolGeneration()}
			now.resolves, _ = p.resolvesItself(now.id)
		}
		switch before := s.witness; {
		case now.id != before.id:
			p.countWitness(b, before, -1)
			p.countWitness(b, now, 1)
		case now.generation != before.generation, !now.resolves.Equal(before.resolves): // See expectsOtherRules and mayBeOverloaded.
			p.markSubjects(b, now, func(proof *provisionrv1.Proof) bool { return poolview.Objection(proof, nil) != nil })
		}
		s.witness = now
	}
	// A machine without any live peer is proven by itself.
	if p.peers = b.peers; peers != b.peers && min(peers, b.peers) <= 1 {
		for _, s := range b.ordered {
			b.mark(s)
		}
	}
}

func (p *planner) countWitness(b *budget, w witness, n int) {
	if w.id != "" {
		b.peers += n
		p.markSubjects(b, w, func(*provisionrv1.Proof) bool { return true })
	}
}

// markSubjects makes the slots stale about whose holders a witness has a proof that matters.
func (p *planner) markSubjects(b *budget, w witness, matters func(*provisionrv1.Proof) bool) {
	if len(b.stale) == len(b.ordered) {
		return
	}
	for proof := range p.Snapshot.ProofsBy(w.id) {
		if subject := b.holders[proof.GetMachine()]; subject != nil && matters(proof) {
			b.mark(b.slots[subject.GetSpec().GetIndex()])
		}
	}
}

// beginRound finds what the plan of one machine needs to know of the others.
func (p *planner) beginRound(b *budget) {
	b.round = round{considered: b.ordered, watched: map[string]time.Time{}, room: map[roomKey]bool{}}
	slices.SortFunc(b.stale, byIndex)
	for _, s := range b.stale {
		s.Decision, s.outdated, s.prepared, s.restless, s.wake = replace.Decision{}, "", false, false, time.Time{}
		s.reclaimed, s.returns, s.relocation = p.reclaimed(s.holder), false, relocation{}
		if !s.member {
			b.countLeavers(s)
			continue
		}
		p.planning(s, func() { p.decideSlot(b, s) })
		if view := b.view.Slot(s.index); view.Ready && view.Turn == nil && p.recall(view.Holder.GetMetadata().GetName()).MayInterrupt {
			view.Interrupting = true
			b.view.Set(view)
		}
	}
	if !b.needsAll {
		for _, s := range b.stale {
			if !s.unsettled {
				s.unsettled, b.unsettled = true, append(b.unsettled, s)
			}
		}
		slices.SortFunc(b.unsettled, byIndex)
		b.considered = b.unsettled
	}
}

// countLeavers notes the machines of a slot that was scaled away.
func (b *budget) countLeavers(s *slot) {
	for _, m := range s.machines {
		phase := m.GetStatus().GetPhase()
		if phase != gone {
			b.leaving++
		}
		if (phase == ready || phase == draining) && b.pool.GetSpec().GetRollout().GetMembersAtOnce() > 0 {
			b.leavers = slices.Insert(b.leavers, 0, m)
		}
	}
}

// endRound keeps the slots stale whose plan may change without a change of their own.
func (p *planner) endRound(b *budget) {
	b.stale = slices.DeleteFunc(b.stale, func(s *slot) bool {
		if s.restless || p.looksAround(b, s) {
			p.wake = times.Earliest(p.wake, s.wake)
			return false
		}
		p.planning(s, func() { s.unsettled = s.unsettled && !p.calm(b, s) })
		s.stale, s.hash, b.slotsWake = false, s.desiredHash(p.View), times.Earliest(b.slotsWake, s.wake)
		return true
	})
	b.unsettled = slices.DeleteFunc(b.unsettled, func(s *slot) bool { return !s.unsettled })
}

// planFreeSlots plans to create a machine for each member slot that has none.
func (p *planner) planFreeSlots(b *budget) {
	for _, s := range b.stale {
		if !s.member || s.row == nil || s.row.GetHolder() != "" {
			continue
		}
		if generation := b.generationOf(p, s.index); b.hasRoom(p, s, generation) {
			p.add(Action{Op: Create, Pool: b.name, Index: s.index, Generation: generation})
		}
	}
}

// refill decides on a slot that gets its next machine from a generation.
func (b *budget) refill(p *planner, s *slot, generation uint64) replace.Decision {
	return replace.Decide(p.Snapshot, replace.Slot{Pool: b.poolAt(p, generation), Index: s.index})
}

// roomKey identifies the place that a generation has at a provider.
type roomKey struct {
	generation uint64
	provider   string
}

// hasRoom is [planner.hasRoom] for the place of a slot's next machine, asked once in a plan.
func (b *budget) hasRoom(p *planner, s *slot, generation uint64) bool {
	key := roomKey{generation, b.refill(p, s, generation).To.GetProvider()}
	if _, asked := b.room[key]; !asked {
		b.room[key] = p.hasRoom(state.At(b.poolAt(p, generation), key.provider))
	}
	return b.room[key]
}
