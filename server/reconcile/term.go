package reconcile

import (
	"context"
	"sync"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/reconcile/planner"
	"github.com/provisionr/provisionr/server/state"
)

// Bounds of one term's work.
const (
	// maxProposals bounds the commands in flight.
	maxProposals = 64
	// maxBegins limits the concurrent Begin actions for one provider.
	maxBegins = 64
	// maxInFlight bounds the actions in flight that need a fresh plan, and separately the commands of those that may wait.
	maxInFlight = 256
	// restBetweenPlans is the minimum pause between plans, which batches changes. Slow plans pause longer.
	restBetweenPlans = 10 * time.Millisecond
	// repeatEventAfter is how long a repeated event is suppressed.
	repeatEventAfter = 10 * time.Minute
	// maxSuppressed bounds the set of suppressed events. A full set is cleared, so its events are recorded once more.
	maxSuppressed = 4096
)

// term is the loop's state for one period of leadership. Only the goroutine in run touches it; workers get copies.
type term struct {
	*Loop
	planner.Memory
	workers sync.WaitGroup
	market  *market
	// results is read whenever the term does not plan; its senders give up when the term ends.
	results chan result

	// knocks limits the Knock actions in flight, and commits those that may wait and call no provider.
	knocks, commits chan struct{}
	accounts        map[string]*account
	queue           *queue
	inFlight        map[string]work
	// unqueued counts the actions in flight that need a fresh plan. They have a limit of their own, so that the queue cannot starve them.
	unqueued int
	retries  map[string]retry
	recorded map[string]time.Time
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
	return &term{
		Loop: l, Memory: planner.NewMemory(), market: newMarket(), results: make(chan result, 2*maxInFlight+16),
		knocks: make(chan struct{}, maxKnocks), commits: make(chan struct{}, maxInFlight),
		accounts: map[string]*account{}, inFlight: map[string]work{}, retries: map[string]retry{}, recorded: map[string]time.Time{},
	}
}

func (t *term) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer t.workers.Wait()
	defer cancel()
	t.Logger.Info("reconcile begins", "member", t.Member)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		// Watch before reading, so that no change is missed.
		changed := t.Store.Watch(state.TableCluster, state.TablePools, state.TableMachines, state.TableSlots, state.TableNetworks, state.TableProviders, state.TableProofs, state.TableRuns, state.TableWorkflows)
		sessions := t.Sessions.Changed()
		start := time.Now()
		snapshot := t.Store.Read()
		t.syncAccounts(ctx, snapshot)
		connected, complete := t.Sessions.Connected()
		t.Observe(snapshot, t.desiredHashIn(snapshot), connected, complete, start)
		t.market.prune(func(pool string) bool { return snapshot.Pool(pool) == nil })
		actions, wake := planner.Plan(t.view(snapshot), start)
		t.Planned()
		for _, e := range t.pendingEvents {
			actions = append(actions, planner.Action{Op: planner.Say, Event: e})
		}
		t.pendingEvents = nil
		t.queue = newQueue(snapshot, start)
		wake = t.dispatch(ctx, planner.Gather(snapshot, actions), wake)
		settled, ok := t.pause(ctx, timer, max(restBetweenPlans, 2*time.Since(start)), wake)
		if !ok {
			return ctx.Err()
		}
		until := time.Hour
		switch {
		case settled:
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

// pause records results and drains the queue for the time of rest, and then while the queue advances: until wake, if that is not
// zero, and for drainFor at most. It reports whether any results arrived; ok is false if the term has ended.
func (t *term) pause(ctx context.Context, timer *time.Timer, rest time.Duration, wake time.Time) (settled, ok bool) {
	latest := t.queue.planned.Add(drainFor)
	if !wake.IsZero() && wake.Before(latest) {
		latest = wake
	}
	timer.Reset(rest)
	for rested := false; !rested || t.draining() && time.Now().Before(latest); {
		select {
		case <-ctx.Done():
			return settled, false
		case <-timer.C:
			rested = true
			timer.Reset(time.Until(latest))
		case r := <-t.results:
			t.recordResult(r)
			t.drain(ctx)
			settled = true
		}
	}
	return settled, true
}

func (t *term) view(s *state.Snapshot) planner.View {
	listings, groups, unauthorized := make(map[string]planner.Listing, len(t.accounts)), map[string]planner.Groups{}, map[string]string{}
	unanswered := map[string]planner.Unanswered{}
	for name, a := range t.accounts {
		listings[name], groups[name] = a.listing, a.groups
		if why := a.refused[listOp]; why != "" {
			unauthorized[name] = why
		}
		if !a.failing.Since.IsZero() {
			unanswered[name] = a.failing
		}
	}
	return planner.View{
		Snapshot: s, Memory: t.Memory, Listings: listings, Groups: groups, Unauthorized: unauthorized, Unanswered: unanswered,
		AgentProgram: t.AgentProgram, MayKnock: t.Knock != nil, OrphanGrace: t.OrphanGrace,
		DesiredHash: t.desiredHashIn(s),
	}
}

func (t *term) desiredHashIn(s *state.Snapshot) func(machineID string) string {
	return func(id string) string { return t.DesiredHash(s, id) }
}
