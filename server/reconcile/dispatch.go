package reconcile

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/server/reconcile/planner"
)

// dispatch starts every action that is not in flight, backing off or over a concurrency limit; the rest are planned again later. It
// returns wake, or the time of the next retry if that is earlier.
func (t *term) dispatch(ctx context.Context, actions []planner.Action, wake time.Time) time.Time {
	now := time.Now()
	later := func(at time.Time) {
		if wake.IsZero() || at.Before(wake) {
			wake = at
		}
	}
	planned := make(map[string]bool, len(actions))
	for _, a := range actions {
		key := a.Key()
		planned[retryKey(a)] = true
		if w, busy := t.inFlight[key]; busy {
			if w.action.Op == planner.Launch && a.Op != planner.Launch {
				// The machine is no longer wanted. Cancel the launch, since the next action has to wait for it.
				w.cancel()
			}
			continue
		}
		if at := t.retries[retryKey(a)].at; at.After(now) {
			later(at)
			continue
		}
		if len(t.inFlight) >= maxInFlight {
			continue
		}
		if a.Op == planner.Say {
			if at, ok := t.recorded[key]; ok && now.Before(at.Add(repeatEventAfter)) {
				continue
			}
			if len(t.recorded) >= maxSuppressed {
				clear(t.recorded)
			}
			t.recorded[key] = now
		}
		bound, pausedUntil := t.boundOf(a)
		if pausedUntil.After(now) {
			later(pausedUntil)
			continue
		}
		if bound != nil {
			select {
			case bound <- struct{}{}:
			default:
				continue
			}
		}
		t.start(ctx, a, bound)
	}
	for key, r := range t.retries {
		if !planned[key] && !r.at.After(now) {
			delete(t.retries, key)
		}
	}
	return wake
}

// boundOf returns the semaphore that limits this kind of call at the provider, and until when such calls are paused.
func (t *term) boundOf(a planner.Action) (chan struct{}, time.Time) {
	if a.Op == planner.Knock {
		return t.knocks, time.Time{}
	}
	account := t.accounts[a.Provider]
	if account == nil {
		return nil, time.Time{}
	}
	switch a.Op {
	case planner.Begin:
		return account.begins, account.pausedUntil
	case planner.Launch:
		return account.launches, account.pausedUntil
	case planner.Ensure, planner.Restart, planner.Terminate, planner.Reap, planner.Prune, planner.EnsureFirewall, planner.DeleteFirewall:
		return account.changes, account.pausedUntil
	}
	return nil, time.Time{}
}

func (t *term) start(ctx context.Context, a planner.Action, bound chan struct{}) {
	termCtx := ctx
	ctx, cancel := context.WithCancel(ctx)
	t.inFlight[a.Key()] = work{action: a, cancel: cancel}
	call := caller{Loop: t.Loop, market: t.market}
	if account := t.accounts[a.Provider]; account != nil {
		call.capabilities = account.listing.Capabilities
	}
	t.workers.Go(func() {
		defer cancel()
		r := call.execute(ctx, a)
		if bound != nil {
			<-bound
		}
		r.action, r.at = a, time.Now()
		select {
		case t.results <- r:
		case <-termCtx.Done():
		}
	})
}
