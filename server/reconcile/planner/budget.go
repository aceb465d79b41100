package planner

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/change"
	"github.com/provisionr/provisionr/server/poolview"
	"github.com/provisionr/provisionr/server/state"
)

// budget is one pool in one plan. It decides what the pool's [poolview.Budget] is spent on.
type budget struct {
	pool   *provisionrv1.Pool
	safety safety
	// view includes what only the leader knows, and what this plan has decided so far.
	view *poolview.Pool
	// rollout is the part of the input for package change that comes from the pool's record.
	rollout change.Pool
	// slots holds the pool's member slots that have at least one machine, by index.
	slots map[uint32]*slot
	// failures counts the machines that failed to come up, by index and generation.
	failures map[try]int
	// tried marks the slots whose machine received the newest generation in an early wave.
	tried map[uint32]bool
	// past caches earlier generations of the pool.
	past map[uint64]*provisionrv1.Pool
	// agentLevels caches the level that each generation needs of agents.
	agentLevels map[uint64]uint32
	// leaving counts machines in slots that were scaled away.
	leaving int
	// leavers are scaled-away machines that keep running until the remaining members are reconfigured.
	leavers []*provisionrv1.Machine
	// watched holds until when machines are watched, by id. firstWave is made on demand.
	watched   map[string]time.Time
	firstWave *bool
	// upgrading is set while old agents are being upgraded, and none has failed to be.
	upgrading bool
	// served caches hasServer.
	served *bool
	// lost holds the machines that are out of service and queued for replacement.
	lost []candidate
}

// try identifies the attempts to fill one slot with one generation.
type try struct {
	index      uint32
	generation uint64
}

type candidate struct {
	machine *provisionrv1.Machine
	why     string
	since   time.Time
}

// newBudget sorts a pool's machines into slots. p.holders and p.heirs must be set for that pool.
func (p *planner) newBudget(pool *provisionrv1.Pool, machines []*provisionrv1.Machine) *budget {
	b := &budget{
		pool: pool, safety: safetyOf(pool), slots: map[uint32]*slot{}, failures: map[try]int{}, tried: map[uint32]bool{}, past: map[uint64]*provisionrv1.Pool{},
		agentLevels: map[uint64]uint32{},
		view:        poolview.Of(p.Snapshot, pool), rollout: change.Of(p.Snapshot, pool), watched: map[string]time.Time{},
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
		case p.holders[id] != nil:
			s.holder = m
		case p.heirs[id]:
			s.heir = m
		default:
			s.leaving++
		}
		if release := m.GetStatus().GetRelease(); release == pool.GetMetadata().GetGeneration() {
			b.tried[index] = true
		}
	}
	for number := range state.Numbers(pool) {
		if s := b.slots[number]; s != nil {
			p.checkNeedsHeir(b, s)
		}
		if s := b.view.Slot(number); s.Ready && s.Turn == nil && p.recall(s.Holder.GetMetadata().GetName()).MayInterrupt {
			b.change(number, func(s *poolview.Slot) { s.Interrupting = true })
		}
	}
	return b
}

// change updates a slot of the view with what the state does not show yet.
func (b *budget) change(index uint32, edit func(*poolview.Slot)) {
	s := b.view.Slot(index)
	edit(&s)
	b.view.Set(s)
}

// countReplacement notes that a slot's machine is being exchanged.
func (b *budget) countReplacement(index uint32) {
	b.change(index, func(s *poolview.Slot) { s.Replacing = true })
}

// poolAt returns the pool as it was at a generation.
func (b *budget) poolAt(p *planner, generation uint64) *provisionrv1.Pool {
	if generation == b.pool.GetMetadata().GetGeneration() {
		return b.pool
	}
	if b.past[generation] == nil {
		b.past[generation] = p.Snapshot.PoolAt(b.pool, generation)
	}
	return b.past[generation]
}

// poolFor returns the pool at the machine's target generation.
func (b *budget) poolFor(p *planner, m *provisionrv1.Machine) *provisionrv1.Pool {
	return b.poolAt(p, state.Wanted(b.pool, m))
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
	if why := p.outdated(b, m); why != "" && !b.withholdsReplacement(m) && !p.spared(m) {
		b.lost = append(b.lost, candidate{m, why, m.GetStatus().GetSince().AsTime()})
	}
}

// retryAfter returns how long a failed machine is kept before it is replaced. The delay grows with each failure of the same slot and
// generation; a new generation is tried immediately.
func (b *budget) retryAfter(m *provisionrv1.Machine) time.Duration {
	made := try{m.GetSpec().GetIndex(), m.GetSpec().GetPoolGeneration()}
	if made.generation != b.generationOf(made.index) {
		return 0
	}
	return Backoff(b.failures[made], 10*time.Second, 10*time.Minute)
}

// spend plans as many replacements and changes as the budget allows, longest-lost machines first. A machine with an heir waits for
// the heir, unless it is unreachable: then the heir takes over immediately.
func (b *budget) spend(p *planner) {
	slices.SortStableFunc(b.lost, func(x, y candidate) int {
		return cmp.Or(x.since.Compare(y.since), cmp.Compare(x.machine.GetSpec().GetIndex(), y.machine.GetSpec().GetIndex()))
	})
	b.planHeirs(p)
	held := 0
	for _, c := range b.lost {
		s := b.slots[c.machine.GetSpec().GetIndex()]
		if s != nil && s.heir != nil && s.living() {
			if c.machine.GetStatus().GetPhase() == unreachable {
				p.handOver(s, c.why)
			}
			continue
		}
		if !b.view.Budget.MayReplace() {
			held++
			continue
		}
		b.countReplacement(c.machine.GetSpec().GetIndex())
		to := terminating // A lost machine cannot drain.
		if c.machine.GetStatus().GetPhase() != unreachable {
			to = p.exitPhase(b, c.machine)
		}
		p.move(c.machine, to, "replaced: "+c.why, time.Time{})
	}
	if held > 0 {
		p.warn("RepairHeld", b.pool.GetMetadata().GetName(), nil, fmt.Sprintf(
			"more machines must be replaced than safety.maxUnavailable (%d) allows at once: the others wait", b.safety.maxUnavailable))
	}
	b.upgradeOldAgents(p)
	b.planRollout(p)
}
