package planner

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// budget is one pool as the planner keeps it, for as long as the pool's record and its set of slots stay the same. It decides what the
// pool's [poolview.Budget] is spent on.
type budget struct {
	name string
	// pool is nil once only the records of its machines are left.
	pool   *provisionrv1.Pool
	safety safety
	// view includes what only the leader knows, and what this plan has decided so far.
	view *poolview.Pool
	// rollout is the input for package rollout. Its Slots are a buffer that plans reuse.
	rollout rollout.Pool
	// past caches earlier generations of the pool.
	past map[uint64]*provisionrv1.Pool
	// agentLevels caches the level that each generation needs of agents.
	agentLevels map[uint64]uint32

	// slots holds every index that has a slot or a machine, and ordered the same by index.
	slots   map[uint32]*slot
	ordered []*slot
	// members counts the slots on record that are members.
	members int
	// holders and replacements index the machines by id, and peers counts the live holders.
	holders      map[string]*provisionrv1.Machine
	replacements map[string]bool
	peers        int
	// stale are the slots to be planned, and unsettled those that are not [planner.calm].
	stale, unsettled []*slot
	// needsAll is set if the decisions for the whole pool depend on calm slots too, as during a first wave.
	needsAll bool
	// active is set if the pool must be planned even if no slot is stale.
	active bool
	// wake is when the decisions for the whole pool change by themselves. No slot's plan does before slotsWake.
	wake, slotsWake time.Time

	round
}

// round is the part of a budget that lasts for one plan.
type round struct {
	// considered are the slots that the decisions for the whole pool read, by index. They include the stale ones.
	considered []*slot
	// leaving counts machines in slots that were scaled away.
	leaving int
	// leavers are scaled-away machines that keep running until the remaining members are reconfigured.
	leavers []*provisionrv1.Machine
	// watched holds until when machines are watched, by id. firstWave and tried are made on demand.
	watched          map[string]time.Time
	firstWave, tried *bool
	// upgrading is set while old agents are being upgraded, and none has failed to be.
	upgrading bool
	// served caches hasServer, and lasting hasLastingServer.
	served, lasting *bool
	// room caches hasRoom. crowded is the first slot that cannot move for lack of it.
	room    map[roomKey]bool
	crowded *slot
	// lost holds the machines that are out of service and queued for replacement.
	lost []candidate
}

type candidate struct {
	machine *provisionrv1.Machine
	why     string
	since   time.Time
}

// newBudget returns a pool of which all slots are stale.
func newBudget(s *state.Snapshot, name string) *budget {
	pool := s.Pool(name)
	b := &budget{
		name: name, pool: pool, safety: safetyOf(pool), view: poolview.Of(s, pool), rollout: rollout.Of(s, pool), active: true,
		past: map[uint64]*provisionrv1.Pool{}, agentLevels: map[uint64]uint32{},
		slots: map[uint32]*slot{}, holders: map[string]*provisionrv1.Machine{}, replacements: map[string]bool{},
	}
	b.needsAll = pool != nil && (underWay(b.rollout) || pool.GetSpec().GetJobs() != nil)
	at := func(index uint32) *slot {
		if b.slots[index] == nil {
			b.slots[index] = &slot{index: index, member: state.IsMember(pool, index), readFrom: s}
			b.ordered = append(b.ordered, b.slots[index])
			b.mark(b.slots[index])
		}
		return b.slots[index]
	}
	for row := range s.SlotsOf(name) {
		slot := at(row.GetIndex())
		if slot.row = row; slot.member {
			b.members++
		}
	}
	for m := range s.MachinesOf(name) {
		slot := at(m.GetSpec().GetIndex())
		slot.machines = append(slot.machines, m)
	}
	slices.SortFunc(b.ordered, byIndex)
	return b
}

// change updates a slot of the view with what the state does not show yet.
func (b *budget) change(index uint32, edit func(*poolview.Slot)) {
	s := b.view.Slot(index)
	edit(&s)
	b.view.Set(s)
	b.slots[index].restless = true // The next plan takes the edit back.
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

// poolOn returns the pool at the machine's [state.Snapshot.GenerationOn].
func (b *budget) poolOn(p *planner, m *provisionrv1.Machine) *provisionrv1.Pool {
	return b.poolAt(p, p.Snapshot.GenerationOn(b.poolFor(p, m), m))
}

// replaceFailed terminates a machine that never came up, once its back-off is over or it is outdated. It served nobody, so it
// does not count against the budget.
func (b *budget) replaceFailed(p *planner, m *provisionrv1.Machine) {
	if status := m.GetStatus(); p.outdated(b, m) != "" || p.due(status.GetSince().AsTime().Add(b.retryAfter(p, m))) {
		p.move(m, terminating, "replaced after a failure: "+status.GetReason(), time.Time{})
	}
}

// queueIfOutdated queues a degraded machine for replacement if it cannot converge to its pool's specification.
func (b *budget) queueIfOutdated(p *planner, m *provisionrv1.Machine) {
	if s := b.slots[m.GetSpec().GetIndex()]; s.awaitsReplacement(m) || s.blocked() {
		return
	}
	if why := p.outdated(b, m); why != "" && !b.withholdsReplacement(m) && !p.spared(m) {
		b.lost = append(b.lost, candidate{m, why, m.GetStatus().GetSince().AsTime()})
	}
}

// retryAfter returns how long a failed machine is kept before it is replaced. The delay grows with each failure of the same slot and
// generation; a new generation is tried immediately.
func (b *budget) retryAfter(p *planner, m *provisionrv1.Machine) time.Duration {
	index, generation := m.GetSpec().GetIndex(), m.GetSpec().GetPoolGeneration()
	if generation != b.successorGeneration(p, m) {
		return 0
	}
	return Backoff(b.slots[index].failures(generation), 10*time.Second, 10*time.Minute)
}

// spend plans as many replacements and changes as the budget allows, longest-lost machines first. A machine with a replacement waits for
// the replacement, unless it is unreachable: then the replacement takes over immediately.
func (b *budget) spend(p *planner) {
	slices.SortStableFunc(b.lost, func(x, y candidate) int {
		return cmp.Or(x.since.Compare(y.since), cmp.Compare(x.machine.GetSpec().GetIndex(), y.machine.GetSpec().GetIndex()))
	})
	b.planReplacements(p)
	held := 0
	for _, c := range b.provableFirst(b.lost) {
		s := b.slots[c.machine.GetSpec().GetIndex()]
		if s.replacement != nil && s.living() && !s.copying() {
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
