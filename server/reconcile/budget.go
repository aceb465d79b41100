package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// budget bounds what repair, rollout and all else take away from a pool together.
type budget struct {
	pool   *provisionrv1.Pool
	safety safety
	// slots are the indexes that the pool has members for, as far as they have machines.
	slots map[uint32]*slot
	// failures counts the machines that failed to come up, by index and generation.
	failures map[try]int
	// tried are the indexes whose last machine had the newest generation before the others.
	tried map[uint32]bool
	// past are the earlier generations of the pool that were looked at.
	past map[uint64]*provisionrv1.Pool
	// unready is how many slots have no ready machine, leaving how many machines there are beyond the members.
	unready, leaving int
	// leavers are the machines beyond the members that served, and go once the others do without them.
	leavers []*provisionrv1.Machine
	// replacing is how many slots are on their way from a machine that was taken away to a ready one.
	replacing int
	// taken is how many machines that serve this plan takes away for their heirs.
	taken int
	// lost machines serve nobody.
	lost []candidate
}

// try is a machine for an index, made for a generation.
type try struct {
	index      uint32
	generation uint64
}

type candidate struct {
	machine *provisionrv1.Machine
	why     string
	since   time.Time
}

// newBudget looks at a pool's machines. Which of them hold slots, p.holders says, which are heirs, p.heirs.
func (p *planner) newBudget(pool *provisionrv1.Pool, machines []*provisionrv1.Machine) *budget {
	b := &budget{
		pool: pool, safety: safetyOf(pool), slots: map[uint32]*slot{}, failures: map[try]int{}, tried: map[uint32]bool{}, past: map[uint64]*provisionrv1.Pool{},
	}
	for _, m := range machines {
		index, phase := m.GetSpec().GetIndex(), m.GetStatus().GetPhase()
		if m.GetStatus().GetEvidence() != nil {
			b.failures[try{index, m.GetSpec().GetPoolGeneration()}]++
		}
		if !state.IsMember(pool, index) {
			if phase != gone {
				b.leaving++
			}
			if (phase == ready || phase == draining) && pool.GetSpec().GetRollout().GetMembersAtOnce() > 0 {
				b.leavers = append(b.leavers, m)
			}
			continue
		}
		s := b.slots[index]
		if s == nil {
			s = &slot{}
			b.slots[index] = s
		}
		switch id := m.GetMetadata().GetName(); {
		case phase == gone:
			s.former = true
		case p.holders[id] != nil:
			s.holder = m
		case p.heirs[id]:
			s.heir = m
		default:
			s.former = true
			s.leaving++
		}
		if release := m.GetStatus().GetRelease(); release == pool.GetMetadata().GetGeneration() {
			b.tried[index] = true
		}
	}
	for number := range state.Numbers(pool) {
		s := b.slots[number]
		if s == nil {
			b.unready++
			continue
		}
		status := s.holder.GetStatus()
		if status.GetPhase() != ready || status.GetReboot() != nil || status.GetTurn() != nil {
			b.unready++
		}
		switch status.GetPhase() {
		case ready, degraded, unreachable, failed:
		case draining, terminating:
			b.replacing++
		default:
			if s.former {
				b.replacing++
			}
		}
		p.succession(b, s)
	}
	return b
}

// at returns the pool as it was at a generation.
func (b *budget) at(p *planner, generation uint64) *provisionrv1.Pool {
	if generation == b.pool.GetMetadata().GetGeneration() {
		return b.pool
	}
	if b.past[generation] == nil {
		b.past[generation] = p.Snapshot.PoolAt(b.pool, generation)
	}
	return b.past[generation]
}

// of returns the pool as a machine is to know it.
func (b *budget) of(p *planner, m *provisionrv1.Machine) *provisionrv1.Pool {
	return b.at(p, state.Wanted(b.pool, m))
}

// generationOf returns the generation that the next machine of an index is made for: the settled one, unless the one before tried the
// newest, or did not come up with another, which may be what the newest mends.
func (b *budget) generationOf(index uint32) uint64 {
	newest, settled := b.pool.GetMetadata().GetGeneration(), state.Wanted(b.pool, nil)
	if newest != settled && b.pool.GetRollout().GetHalted() == "" && (b.tried[index] || b.failures[try{index, settled}] > 0) {
		return newest
	}
	return settled
}

// replaceFailed terminates a machine that never came up, once its back-off is over or it is outdated. It served nobody, so it
// does not count against the budget.
func (b *budget) replaceFailed(p *planner, m *provisionrv1.Machine) {
	if status := m.GetStatus(); p.outdated(b, m) != "" || p.due(status.GetSince().AsTime().Add(b.retryAfter(m))) {
		p.move(m, terminating, "replaced after a failure: "+status.GetReason(), time.Time{})
	}
}

// queueIfOutdated queues a degraded machine for replacement if it cannot converge to its pool's specification.
func (b *budget) queueIfOutdated(p *planner, m *provisionrv1.Machine) {
	if why := p.outdated(b, m); why != "" {
		b.lost = append(b.lost, candidate{m, why, m.GetStatus().GetSince().AsTime()})
	}
}

// queueIfLost queues an unreachable machine for replacement: after safety.silentAfter if the provider confirms that it is down,
// and after hardSilence times as long if it appears to run. Adopted machines are only replaced by hand.
func (b *budget) queueIfLost(p *planner, m *provisionrv1.Machine) {
	id, status, listing := m.GetMetadata().GetName(), m.GetStatus(), p.Listings[m.GetSpec().GetProvider()]
	seen, known := p.Presence[id]
	if !b.safety.repair || listing.Capabilities.Adopted || !known || seen.Connected {
		return
	}
	silentFor := func(d time.Duration) bool { return p.due(seen.SilentSince.Add(d)) }
	confirmedDown := listing.Known && !p.recall(id).DownSince.IsZero() && !listing.running(id) && listing.Started.After(status.GetSince().AsTime())
	switch {
	case !silentFor(b.safety.silentAfter):
	case p.rebooting(m) && !deadBefore(m, seen):
	case confirmedDown:
		b.lost = append(b.lost, candidate{m, "the agent is silent and the provider says that it does not run", seen.SilentSince})
	case !seen.Unsure && p.passed(status.GetDeadline()) && silentFor(hardSilence*b.safety.silentAfter):
		if why := p.spared(b, m); why != "" {
			p.say("RepairHeld", b.pool.GetMetadata().GetName(), nil, why)
			return
		}
		b.lost = append(b.lost, candidate{m, "the agent has been silent for too long", seen.SilentSince})
	}
}

// retryAfter is how long a failed machine stays before it is replaced: longer with each failure of its slot with the same
// generation. Another one deserves a new try at once.
func (b *budget) retryAfter(m *provisionrv1.Machine) time.Duration {
	made := try{m.GetSpec().GetIndex(), m.GetSpec().GetPoolGeneration()}
	if made.generation != b.generationOf(made.index) {
		return 0
	}
	return backoff(b.failures[made], 10*time.Second, 10*time.Minute)
}

// spend takes away what the budget allows: the longest lost first, then what is to be changed. What has an heir, or may
// have one, waits for it; a lost machine's takes over at once.
func (b *budget) spend(p *planner) {
	slices.SortStableFunc(b.lost, func(x, y candidate) int {
		return cmp.Or(x.since.Compare(y.since), cmp.Compare(x.machine.GetSpec().GetIndex(), y.machine.GetSpec().GetIndex()))
	})
	b.inherit(p)
	held := 0
	for _, c := range b.lost {
		s := b.slots[c.machine.GetSpec().GetIndex()]
		if s != nil && s.heir != nil && s.living() {
			if c.machine.GetStatus().GetPhase() == unreachable {
				p.handOver(s, c.why)
			}
			continue
		}
		if b.replacing >= b.safety.maxUnavailable {
			held++
			continue
		}
		b.replacing++
		p.move(c.machine, terminating, "replaced: "+c.why, time.Time{})
	}
	if held > 0 {
		p.say("RepairHeld", b.pool.GetMetadata().GetName(), nil, fmt.Sprintf(
			"more machines must be replaced than max_unavailable (%d) allows at once: the others wait", b.safety.maxUnavailable))
	}
	b.heed(p)
	b.change(p)
}
