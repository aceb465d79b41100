package reconcile

import (
	"context"
	"time"
)

// dispatch starts what is not at work yet, may be tried and fits the bounds. What does not fit is planned again when a
// result makes room. It returns when to plan again for the sake of retries.
func (t *term) dispatch(ctx context.Context, actions []Action, wake time.Time) time.Time {
	now := time.Now()
	later := func(at time.Time) {
		if wake.IsZero() || at.Before(wake) {
			wake = at
		}
	}
	planned := make(map[string]bool, len(actions))
	for _, a := range actions {
		key := a.Key()
		planned[a.retryKey()] = true
		if w, busy := t.inFlight[key]; busy {
			if w.action.Op == Launch && a.Op != Launch {
				// The machine is not wanted any more: what follows waits for the call's return, so the call is cut off.
				w.cancel()
			}
			continue
		}
		if at := t.retries[a.retryKey()].at; at.After(now) {
			later(at)
			continue
		}
		if len(t.inFlight) >= maxInFlight {
			continue
		}
		if a.Op == Say {
			if at, ok := t.said[key]; ok && now.Before(at.Add(repeatSaying)) {
				continue
			}
			if len(t.said) >= maxSaid {
				clear(t.said)
			}
			t.said[key] = now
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

// boundOf returns the slots that calls of the action's kind share at its provider, and until when it is held back.
func (t *term) boundOf(a Action) (chan struct{}, time.Time) {
	account := t.accounts[a.Provider]
	if account == nil {
		return nil, time.Time{}
	}
	switch a.Op {
	case Begin:
		return account.begins, account.pausedUntil
	case Launch:
		return account.launches, account.pausedUntil
	case Ensure, Terminate, Reap, Prune, EnsureFirewall, DeleteFirewall:
		return account.changes, account.pausedUntil
	}
	return nil, time.Time{}
}

func (t *term) start(ctx context.Context, a Action, bound chan struct{}) {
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
