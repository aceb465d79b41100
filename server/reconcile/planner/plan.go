package planner

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Plan returns the actions to take now, and the time at which the plan changes even if the view does not (zero for never). It has
// no side effects: the same view yields the same actions, and the caller skips those that are already in flight.
func Plan(v View, now time.Time) (actions []Action, wake time.Time) {
	level := v.Snapshot.FeatureLevel()
	p := &planner{
		View: v, now: now, hasTurns: level >= state.LevelProven, storesFailures: level >= state.LevelFailures,
		busy: map[string]bool{}, failures: map[string]*provisionrv1.Failure{}, works: v.Snapshot.Works(),
	}
	p.planNetworks()
	p.planFirewalls()
	pools := map[string]bool{}
	for pool := range v.Snapshot.Pools() {
		pools[pool.GetMetadata().GetName()] = true
		p.planPool(pool)
	}
	for m := range v.Snapshot.Machines() {
		if !pools[m.GetSpec().GetPool()] {
			p.planMachine(nil, m)
		}
	}
	p.planOrphans()
	return p.actions, p.wake
}

// planner collects the actions of one plan.
type planner struct {
	View
	now     time.Time
	actions []Action
	wake    time.Time
	// hasTurns is set once the cluster's feature level supports proven generations and turns, and storesFailures once it
	// supports failures as values.
	hasTurns, storesFailures bool
	// failures holds what this plan has found wrong with machines, by id. It is ahead of what their status says.
	failures map[string]*provisionrv1.Failure
	// holders and heirs index the machines of the pool being planned by id. peers counts its live holders, or is -1 until counted.
	holders map[string]*provisionrv1.Machine
	heirs   map[string]bool
	peers   int
	// opinions is a buffer that judge reuses.
	opinions []opinion
	// required remembers the last result of requiredProofs.
	required struct {
		of     *provisionrv1.PoolSpec
		proofs []string
	}
	// around counts silent agents per pool, provider and network. It is built on first use.
	around map[failureDomain]*agentCount
	// works holds the workflow step in progress on each machine, by machine id.
	works map[string]state.Work
	// busy marks the machines for which this plan already has an action.
	busy map[string]bool
}

func (p *planner) add(a Action) {
	p.actions = append(p.actions, a)
	if a.Machine != "" {
		p.busy[a.Machine] = true
	}
	if a.Phase != nil {
		p.failures[a.Machine] = a.Phase.GetFailure()
	}
}

// due reports whether t has passed. If not, it schedules the next plan for t at the latest.
func (p *planner) due(t time.Time) bool {
	if !t.After(p.now) {
		return true
	}
	if p.wake.IsZero() || t.Before(p.wake) {
		p.wake = t
	}
	return false
}

// passed is due for a timestamp that may be unset.
func (p *planner) passed(t *timestamppb.Timestamp) bool { return t != nil && p.due(t.AsTime()) }

// move plans a change of phase. A zero deadline means none.
func (p *planner) move(m *provisionrv1.Machine, to provisionrv1.Phase, reason string, deadline time.Time) {
	p.add(Action{Op: Move, Machine: m.GetMetadata().GetName(), Phase: SetPhase(m, to, reason, deadline)})
}

// fail plans to mark a machine as failed, keeping its console output.
func (p *planner) fail(m *provisionrv1.Machine, reason string) {
	p.add(Action{
		Op: Fail, Machine: m.GetMetadata().GetName(), Provider: m.GetSpec().GetProvider(), ProviderID: m.GetStatus().GetProviderId(),
		Phase: FailedPhase(m, reason, p.now),
	})
}

// SetPhase returns the change of a machine from its present phase to another. A zero deadline sets none.
func SetPhase(m *provisionrv1.Machine, to provisionrv1.Phase, reason string, deadline time.Time) *raftlogv1.SetPhase {
	return &raftlogv1.SetPhase{
		Id: m.GetMetadata().GetName(), From: []provisionrv1.Phase{m.GetStatus().GetPhase()}, To: to, Reason: reason, Deadline: timestamp(deadline),
	}
}

// timestamp returns nil for the zero time.
func timestamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func (p *planner) warn(reason, pool string, m *provisionrv1.Machine, message string) {
	p.add(Action{Op: Say, Event: &provisionrv1.Event{
		Reason: reason, Message: message, Warning: true, Pool: pool, Machine: m.GetMetadata().GetName(), Slot: m.GetSpec().GetSlot(),
	}})
}

// planNetworks plans to set up every network that is not usable yet, if its provider answers.
func (p *planner) planNetworks() {
	for n := range p.Snapshot.Networks() {
		name, generation := n.GetMetadata().GetName(), n.GetMetadata().GetGeneration()
		if p.Listings[n.GetSpec().GetProvider()].Known && !p.usable(n) {
			p.add(Action{Op: Ensure, Network: name, Provider: n.GetSpec().GetProvider(), Generation: generation})
		}
	}
}

// usable reports whether the provider has set up the network's current generation. A nil network is usable.
func (p *planner) usable(n *provisionrv1.Network) bool {
	if n.GetSpec().GetProvider() == "" {
		return true
	}
	done, ok := p.Ensured[n.GetMetadata().GetName()]
	return ok && done == n.GetMetadata().GetGeneration()
}

// planPool plans one pool: first its machines, then its free slots, then repairs and rollouts.
func (p *planner) planPool(pool *provisionrv1.Pool) {
	name := pool.GetMetadata().GetName()
	machines := slices.Collect(p.Snapshot.MachinesOf(name))
	// The highest index goes first when the pool shrinks.
	slices.SortStableFunc(machines, func(a, b *provisionrv1.Machine) int {
		return cmp.Compare(b.GetSpec().GetIndex(), a.GetSpec().GetIndex())
	})
	p.holders, p.heirs, p.peers = make(map[string]*provisionrv1.Machine, len(machines)), map[string]bool{}, -1
	free := map[uint32]bool{}
	for s := range p.Snapshot.SlotsOf(name) {
		p.holders[s.GetHolder()] = nil
		if s.GetHeir() != "" {
			p.heirs[s.GetHeir()] = true
		}
		free[s.GetIndex()] = s.GetHolder() == ""
	}
	delete(p.holders, "")
	for _, m := range machines {
		if _, holds := p.holders[m.GetMetadata().GetName()]; holds {
			p.holders[m.GetMetadata().GetName()] = m
		}
	}
	b := p.newBudget(pool, machines)
	for _, m := range machines {
		p.planMachine(b, m)
	}
	if pool.GetMetadata().GetDeleted() != nil {
		return
	}
	p.planExpiry(b)
	p.planSurvey(pool, machines)
	p.planScaling(pool)
	room := slices.Contains(slices.Collect(maps.Values(free)), true) && p.hasRoom(pool)
	for number := range state.Numbers(pool) {
		if free[number] && room {
			p.add(Action{Op: Create, Pool: name, Index: number, Generation: b.generationOf(number)})
		}
	}
	b.spend(p)
}

// hasRoom reports whether the pool can have another machine, and plans a warning if it cannot.
func (p *planner) hasRoom(pool *provisionrv1.Pool) bool {
	err := p.Snapshot.Room(pool)
	if err != nil {
		p.warn("NoRoom", pool.GetMetadata().GetName(), nil, "machines are missing: "+state.Sentence(err))
	}
	return err == nil
}

// planOrphans plans to terminate instances that carry this cluster's tags but have no machine record.
func (p *planner) planOrphans() {
	grace := cmp.Or(p.OrphanGrace, DefaultOrphanGrace)
	whose := "that is not on record"
	if p.Snapshot.Cluster().GetIncarnation() > 1 {
		grace, whose = max(grace, RestoredGrace), "that is not on record, perhaps because it is newer than the snapshot that was restored"
	}
	for _, name := range slices.Sorted(maps.Keys(p.Listings)) {
		listing := p.Listings[name]
		if !listing.Known {
			continue
		}
		for _, id := range slices.Sorted(maps.Keys(listing.Instances)) {
			since, unexplained := p.Unexplained[instanceKey(name, id)]
			if !unexplained || LiveRecord(p.Snapshot.Machine(id)) {
				continue
			}
			orphan := &provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: id}}
			// A machine that was declared lost gets no grace period: its replacement may already be running.
			if !p.Snapshot.Machine(id).GetStatus().GetLost() && !p.due(since.Add(grace)) {
				p.warn("OrphanFound", "", orphan, "provider "+name+" has a machine "+whose+": it is terminated after "+grace.String())
				continue
			}
			p.add(Action{Op: Reap, Machine: id, Provider: name, ProviderID: listing.Instances[id].ProviderID})
		}
	}
}

// LiveRecord reports whether the record exists and is not gone, so that its instance is no orphan.
func LiveRecord(m *provisionrv1.Machine) bool { return m != nil && m.GetStatus().GetPhase() != gone }
