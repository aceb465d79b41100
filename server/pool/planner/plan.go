package planner

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Plan returns the actions that the leader should take now to bring the pools to their desired state, such as launching or replacing
// machines. wake is when a timeout next changes the result even if v does not change, or zero for never.
//
// Plan has no side effects: the same view yields the same actions, and the caller skips actions that are already in flight. It examines
// every machine, and is the reference for [Tracker], its incremental version.
func Plan(v View, now time.Time) (actions []Action, wake time.Time) {
	return newPlanner(v, now, map[string][]*compiledFirewall{}).plan(readAll(v.Snapshot))
}

// readAll calls [readWhole] for every pool, and returns the results sorted by name.
func readAll(s *state.Snapshot) (pools []*poolState) {
	for _, name := range slices.Sorted(maps.Keys(poolNames(s))) {
		pools = append(pools, readWhole(s, name))
	}
	return pools
}

// readWhole returns the state of a pool in which every slot is to be planned from scratch.
func readWhole(s *state.Snapshot, name string) *poolState {
	ps := newPoolState(s, name)
	ps.needsAll = true
	ps.read(s)
	return ps
}

// poolNames returns the names of all pools, including deleted pools that still have machine records.
func poolNames(s *state.Snapshot) map[string]bool {
	names := map[string]bool{}
	for pool := range s.Pools() {
		names[pool.GetMetadata().GetName()] = true
	}
	for m := range s.Machines() {
		names[m.GetSpec().GetPool()] = true
	}
	return names
}

func newPlanner(v View, now time.Time, firewalls map[string][]*compiledFirewall) *planner {
	return &planner{View: v, now: now, busy: map[string]bool{}, failures: map[string]*provisionrv1.Failure{}, compiled: firewalls}
}

// plan plans the given pools, and also networks, firewall groups and orphaned instances.
func (p *planner) plan(pools []*poolState) (actions []Action, wake time.Time) {
	p.planNetworks()
	p.planFirewalls()
	if len(pools) > 0 {
		p.works = p.Snapshot.Works()
	}
	for _, ps := range pools {
		p.planPool(ps)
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
	// failures contains the failures that this plan has diagnosed, by machine id. They are newer than those in the machines' status.
	failures map[string]*provisionrv1.Failure
	// current is the pool that is being planned.
	current *poolState
	// peerReports is a buffer that evaluateOwnProofs reuses.
	peerReports []peerReport
	// required remembers the last result of requiredProofs.
	required struct {
		of     *provisionrv1.PoolSpec
		proofs []string
	}
	// compiled caches the firewall groups, by pool.
	compiled map[string][]*compiledFirewall
	// works holds the workflow step in progress on each machine, by machine id.
	works map[string]state.Work
	// busy marks the machines for which this plan already has an action.
	busy map[string]bool
	// slots is the number of slots that were planned.
	slots int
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
	p.wake = times.Earliest(p.wake, t)
	return false
}

// passed is like [planner.due], but takes a timestamp and returns false if it is nil.
func (p *planner) passed(t *timestamppb.Timestamp) bool { return t != nil && p.due(t.AsTime()) }

// setPhase plans to write a machine's status.
func (p *planner) setPhase(set *raftlogv1.SetPhase) {
	p.add(Action{Op: Move, Machine: set.GetId(), Phase: set})
}

// move plans a change of phase. A zero deadline means none.
func (p *planner) move(m *provisionrv1.Machine, to provisionrv1.Phase, reason string, deadline time.Time) {
	p.setPhase(SetPhase(m, to, reason, deadline))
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

func (p *planner) record(e *provisionrv1.Event) {
	p.add(Action{Op: RecordEvent, Event: e})
}
