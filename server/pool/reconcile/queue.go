package reconcile

import (
	"context"
	"maps"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// maxReplanDelay is how long the next plan is put off while the queue advances.
	maxReplanDelay = time.Second
	// maxPlanAge is how long after the end of a plan its queued actions may start. Its own duration does not count: an overloaded
	// server would drop its queue after each slow plan, and never catch up.
	maxPlanAge = 5 * time.Second
	// aheadPerCall is how many machines may wait for each of a provider's concurrent launch calls. It is large enough to keep the
	// calls busy, and small enough that machines launch well before their deadline and few commit to a sold-out choice.
	aheadPerCall = 4
)

// queue contains the actions of the last plan that exceeded a concurrency limit. They start as other actions finish. The next plan
// replaces the queue, so it has at most one action for each machine or slot.
//
// Launching a machine takes two actions: Begin commits the launch request, and Launch sends it to the provider. The queue also limits
// how many machines are between these two steps.
type queue struct {
	// snapshot is the state that the plan read.
	snapshot *state.Snapshot
	// plannedAt is when the plan ended.
	plannedAt time.Time
	lanes     map[lane][]planner.Action
	// awaitingLaunch holds the machines whose launch request is committed or about to be, and has no answer yet, by provider.
	awaitingLaunch map[string]map[string]bool
	// needsPlan is set if an action that may not wait was over a limit.
	needsPlan bool
}

// lane names actions that wait for the same limit. The zero lane is for those that only commit a command.
type lane struct {
	provider string
	op       planner.Op
}

func laneOf(a planner.Action) lane {
	if a.Provider == "" {
		return lane{}
	}
	return lane{a.Provider, a.Op}
}

// mayWait reports whether an action may be queued and started from a slightly outdated plan. Such an action only brings a machine
// closer to service, and the record is checked again when it runs. Actions that delete, interrupt, remove from DNS or use the
// disruption budget depend on the whole pool and on the agents' sessions, and so need a fresh plan.
func mayWait(a planner.Action) bool {
	switch a.Op {
	case planner.Begin, planner.Launch, planner.EndTurn:
		return true
	case planner.Create:
		return !a.AsReplacement
	case planner.Move:
		to := a.Phase.GetTo()
		return to == provisionrv1.Phase_PHASE_JOINING || to == provisionrv1.Phase_PHASE_CONVERGING || to == provisionrv1.Phase_PHASE_READY
	}
	return false
}

func newQueue(s *state.Snapshot, planned time.Time) *queue {
	return &queue{snapshot: s, plannedAt: planned, lanes: map[lane][]planner.Action{}, awaitingLaunch: map[string]map[string]bool{}}
}

func (q *queue) add(a planner.Action) { q.lanes[laneOf(a)] = append(q.lanes[laneOf(a)], a) }

// markAwaitingLaunch notes that a machine waits for its launch call.
func (q *queue) markAwaitingLaunch(a planner.Action) {
	if q.awaitingLaunch[a.Provider] == nil {
		q.awaitingLaunch[a.Provider] = map[string]bool{}
	}
	q.awaitingLaunch[a.Provider][a.Machine] = true
}

// admit returns false for a Begin if too many machines of its provider are waiting for their launch call. Otherwise it adds a Begin's
// machine to those that wait, and returns true.
func (t *term) admit(a planner.Action) bool {
	if a.Op != planner.Begin {
		return true
	}
	if ahead := t.queue.awaitingLaunch[a.Provider]; !ahead[a.Machine] && len(ahead) >= t.maxAhead(a) {
		return false
	}
	t.queue.markAwaitingLaunch(a)
	return true
}

// record updates the queue with the outcome of an action or a list.
func (q *queue) record(r result) {
	a := r.action
	switch {
	case r.err != nil && r.listing != nil:
		q.drop(r.listing.provider)
	// Results of actions that are never queued, and successful lists, do not affect the queue.
	case !mayWait(a):
	case r.err != nil, r.refused:
		q.drop(a.Provider)
	case a.Op == planner.Launch:
		delete(q.awaitingLaunch[a.Provider], a.Machine)
	case a.Op == planner.Begin && q.awaitingLaunch[a.Provider][a.Machine]: // Otherwise the last plan no longer wants the machine.
		q.add(planner.Action{Op: planner.Launch, Machine: a.Machine, Provider: a.Provider, Attempt: a.Attempt})
	}
}

// drop removes a provider's queued actions after a failure, so that the next plan can decide again with that failure in mind.
func (q *queue) drop(providerName string) {
	maps.DeleteFunc(q.lanes, func(l lane, _ []planner.Action) bool { return l.provider == providerName })
	delete(q.awaitingLaunch, providerName)
}

// stillValid reports whether the records that an action was planned from are unchanged in s. Rows are immutable, so it compares pointers.
func (q *queue) stillValid(a planner.Action, s *state.Snapshot) bool {
	then, m := q.snapshot, s.Machine(a.Machine)
	name, network := a.Pool, m.GetSpec().GetNetwork()
	if a.Op != planner.Create {
		name = m.GetSpec().GetPool()
	}
	pool := s.Pool(name)
	switch {
	case pool == nil, pool != then.Pool(name), s.Paused(pool) != then.Paused(pool), s.Network(network) != then.Network(network):
		return false
	case a.Op == planner.Launch: // Its Begin may have changed the record since.
		return m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_LAUNCHING && m.GetMetadata().GetDeleted() == nil
	}
	return m == then.Machine(a.Machine) && slices.Equal(slices.Collect(s.Proofs(a.Machine)), slices.Collect(then.Proofs(a.Machine)))
}

// startQueued starts the queued actions that the concurrency limits allow, and drops those whose records have changed.
func (t *term) startQueued(ctx context.Context) {
	q, s, now := t.queue, t.Store.Read(), time.Now()
	if now.Sub(q.plannedAt) > maxPlanAge {
		clear(q.lanes)
	}
	for l, actions := range q.lanes {
		semaphore, pausedUntil := t.semaphoreFor(actions[0])
		for ; len(actions) > 0 && !pausedUntil.After(now); actions = actions[1:] {
			// Skip an outdated action, and start a valid one. Stop at the first that a limit rejects, which stays at the head of its
			// lane.
			if a := actions[0]; q.stillValid(a, s) && !(t.admit(a) && t.start(ctx, a, semaphore)) {
				break
			}
		}
		if q.lanes[l] = actions; len(actions) == 0 {
			delete(q.lanes, l)
		}
	}
}

// queueAdvancing reports whether the queue will make progress without a new plan: it has actions, running actions will free capacity
// for them, and no other action is waiting for a plan.
func (t *term) queueAdvancing() bool {
	return len(t.queue.lanes) > 0 && len(t.inFlight) > t.unqueued && !t.queue.needsPlan
}
