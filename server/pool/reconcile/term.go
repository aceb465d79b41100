package reconcile

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

// Bounds of one term's work.
const (
	// maxPendingEvents bounds the events that wait for the next plan. Further ones are dropped.
	maxPendingEvents = 64
	// maxBegins limits the concurrent Begin actions for one provider.
	maxBegins = 64
	// maxInFlight limits the running actions that cannot be queued (see mayWait). It separately limits the queueable actions that only
	// commit a command.
	maxInFlight = 256
	// repeatEventAfter is how long a repeated event is suppressed.
	repeatEventAfter = 10 * time.Minute
	// maxSuppressed bounds the set of suppressed events. A full set is cleared, so its events are recorded once more.
	maxSuppressed = 4096
)

// term is the control loop's in-memory state for one period of Raft leadership. The loop repeatedly has the planner compute actions,
// runs each in a worker goroutine, and records the results. Only the goroutine in run accesses a term; workers get copies.
type term struct {
	*Loop
	*planner.Tracker
	workers sync.WaitGroup
	market  *market
	// results is read whenever the term does not plan; its senders give up when the term ends.
	results chan result

	// probes is a semaphore that limits ProbePorts and ProveRoutes actions.
	probes chan struct{}
	// commits is a semaphore that limits the queueable actions that call no provider.
	commits chan struct{}
	// lastBackups limits the BackUp actions in flight.
	lastBackups chan struct{}
	accounts    map[string]*providerAccount
	queue       *queue
	inFlight    map[string]work
	// unqueued counts the actions in flight that need a fresh plan. They have a limit of their own, so that the queue cannot starve them.
	unqueued int
	retries  map[string]retry
	// eventRecordedAt is when each event was last recorded, so that repetitions can be suppressed.
	eventRecordedAt map[string]time.Time
	census          census
	throttle        throttle
	// postponed contains the decisions that wait because a server is overloaded.
	postponed postponed
	// auditChore paces the comparisons of the incremental plan with a full plan.
	auditChore times.Chore
	// auditedState is the version of the state at the last comparison with a full plan.
	auditedState state.Mark
	// sessionsChanged is closed once the sessions may differ from those that were read last, and nil if they are to be read anyway.
	sessionsChanged <-chan struct{}
	// demands are those of the last plan, by provider.
	demands map[string]demand
	// pendingEvents are recorded with the next plan.
	pendingEvents []*provisionrv1.Event
}

// work is an action in flight.
type work struct {
	action planner.Action
	cancel context.CancelFunc
}

// retry is when a failed action may be tried again.
type retry struct {
	action   planner.Action
	failures int
	at       time.Time
}

func newTerm(l *Loop) *term {
	tracker := planner.NewTracker(l.DesiredChanges)
	tracker.Audit = l.Audit
	return &term{
		Loop: l, Tracker: tracker, market: newMarket(), results: make(chan result, 2*maxInFlight+16),
		probes: make(chan struct{}, maxPortProbes), commits: make(chan struct{}, maxInFlight), lastBackups: make(chan struct{}, maxLastBackups),
		accounts: map[string]*providerAccount{}, inFlight: map[string]work{}, retries: map[string]retry{}, eventRecordedAt: map[string]time.Time{},
	}
}

// run is the main loop: it plans, dispatches the actions, and waits for a change, a result or a timer. It returns nil if a restore has
// made the term obsolete, so that the caller starts a new one.
func (t *term) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer t.workers.Wait()
	defer cancel()
	t.Logger.Info("reconcile begins", "member", t.Member)
	began := t.Store.Read().Cluster()
	// Load balancers are left alone during the recovery from a restored snapshot. A new term starts when the recovery ends.
	if began.GetRecovery() == nil {
		t.workers.Go(func() { t.balance(ctx) })
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		// Watch before reading, so that no change is missed.
		changed := t.Store.Watch(state.TableCluster, state.TablePools, state.TableMachines, state.TableSlots, state.TableNetworks, state.TableProviders,
			state.TableProofs, state.TableRuns, state.TableWorkflows, state.TableDiskHomes, state.TableRevisions)
		if began.GetRecovery() != nil {
			changed = t.Store.Watch() // Users and keys count as differences too.
		}
		start := time.Now()
		snapshot := t.Store.Read()
		if termObsolete(began, snapshot) {
			return nil
		}
		t.syncAccounts(ctx, snapshot)
		t.market.prune(func(pool string) bool { return snapshot.Pool(pool) == nil })
		actions, wake := t.plan(snapshot, start)
		actions = slices.DeleteFunc(actions, func(a planner.Action) bool { return a.Braked(snapshot) })
		if snapshot.Recovering() {
			wake = times.Earliest(wake, t.updateRecovery(ctx, snapshot))
		}
		sessions := t.sessionsChanged
		for _, e := range t.pendingEvents {
			actions = append(actions, planner.Action{Op: planner.RecordEvent, Event: e})
		}
		t.pendingEvents = nil
		t.queue = newQueue(snapshot, time.Now())
		wake = t.dispatch(ctx, planner.Gather(snapshot, actions), wake)
		gotResults, ok := t.pause(ctx, timer, t.throttle.restAfter(start, time.Now(), t.queue.needsPlan), wake)
		if !ok {
			return ctx.Err()
		}
		until := time.Hour
		switch {
		case gotResults:
			// Results arrived after the last plan, so plan again immediately.
			until = 0
		case !wake.IsZero():
			until = max(0, time.Until(wake))
		}
		timer.Reset(until)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-sessions:
		case <-timer.C:
		case r := <-t.results:
			t.recordResult(r)
		}
		for len(t.results) > 0 {
			t.recordResult(<-t.results)
		}
	}
}

// plan returns the actions to take now, and when to plan again at the latest.
func (t *term) plan(s *state.Snapshot, now time.Time) ([]planner.Action, time.Time) {
	wasBehind := t.Sessions.Behind() // Read first, because the overload may end during a slow plan.
	fresh := t.sessionsChanged == nil || isClosed(t.sessionsChanged)
	if fresh {
		t.readSessions()
	}
	plan := t.planOrCheck(s, now)
	// Rereading the agents' connections is slow in a large cluster, and not every change is signalled at once. So reread them only
	// before a risky action, and plan again if they have changed.
	risky := func(a planner.Action) bool { return !mayWait(a) && a.Op != planner.RecordEvent }
	if !fresh && slices.ContainsFunc(plan.Actions, risky) && t.readSessions() {
		t.Planned()
		plan = t.Plan(t.view(s), now)
	}
	if plan.Pools > 0 || len(plan.Actions) > 0 {
		t.Planned()
	}
	if wasBehind || t.Sessions.Behind() {
		t.postponeVerdicts(s, &plan, now)
	} else {
		t.postponed = postponed{}
	}
	return plan.Actions, plan.Wake
}

// planOrCheck returns an incremental plan, and periodically verifies it against a full plan. The same state is not verified twice.
func (t *term) planOrCheck(s *state.Snapshot, now time.Time) (plan planner.Outcome) {
	check := func() {
		states := t.CheckDesired(s)
		var differ []string
		if plan, differ = t.PlanChecked(t.view(s), now); len(states)+len(differ) > 0 {
			t.Differs(append(differ, states...))
		}
		t.auditedState = s.Mark()
	}
	// checks.Do runs check only if one is due, and check then sets plan. Otherwise plan without checking.
	if t.Differs == nil || t.auditedState == s.Mark() || !t.auditChore.Do(check) {
		plan = t.Plan(t.view(s), now)
	}
	return plan
}

// readSessions reads which agents are connected, and reports whether that has changed.
func (t *term) readSessions() bool {
	t.sessionsChanged = t.Sessions.Changed()
	return t.ObserveSessions(t.Sessions.Connected())
}

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

// pause waits between two plans, while it records results and starts queued actions. It waits for rest, and longer while the queue
// advances, but then not beyond wake (if set) or maxReplanDelay. It reports whether any results arrived; ok is false if the term has
// ended.
func (t *term) pause(ctx context.Context, timer *time.Timer, rest time.Duration, wake time.Time) (gotResults, ok bool) {
	latest := times.Earliest(t.queue.plannedAt.Add(maxReplanDelay), wake)
	timer.Reset(rest)
	for rested := false; !rested || t.queueAdvancing() && time.Now().Before(latest); {
		select {
		case <-ctx.Done():
			return gotResults, false
		case <-timer.C:
			rested = true
			timer.Reset(time.Until(latest))
		case r := <-t.results:
			t.recordResult(r)
			t.startQueued(ctx)
			gotResults = true
		}
	}
	return gotResults, true
}

func (t *term) view(s *state.Snapshot) planner.View {
	listings, groups, unauthorized := make(map[string]planner.Listing, len(t.accounts)), map[string]planner.Groups{}, map[string]string{}
	unanswered := map[string]planner.Unanswered{}
	for name, a := range t.accounts {
		listings[name], groups[name] = a.listing, a.groups
		if why := a.refused[listOp]; why != "" {
			unauthorized[name] = why
		}
		if a.failedAgain {
			unanswered[name] = a.failing
		}
	}
	return planner.View{
		Snapshot: s, Listings: listings, Groups: groups, Unauthorized: unauthorized, ListFailures: unanswered,
		AgentProgram: t.AgentProgram, CanProbePorts: t.Knock != nil,
		DesiredHash: func(id string) string { return t.DesiredHash(s, id) },
	}
}
