package hetzner

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// pollEvery limits polling to 720 rounds an hour, however many callers are waiting.
	pollEvery = 5 * time.Second
	// actionsPerPoll is the number of actions queried in one request, as in the SDK's own waiter.
	actionsPerPoll = 25
	statusRunning  = string(hcloud.ActionStatusRunning)
)

// actionTracker stores the latest state of the actions (Hetzner's asynchronous operations) that callers are waiting for, so that all
// callers can share one poll. The zero value is ready to use.
type actionTracker struct {
	polling  provider.Locks
	lastPoll time.Time // guarded by polling

	mu      sync.Mutex
	awaited map[int64]schema.Action
}

// startedActions is the part of a response that lists the actions which the request started.
type startedActions struct {
	Action  *schema.Action  `json:"action"`
	Next    []schema.Action `json:"next_actions"`
	Actions []schema.Action `json:"actions"`
}

// startActions sends a mutating request and returns the actions that it started. It retries while another action locks the resource,
// which is safe because a request rejected as locked has no effect.
func (p *Provider) startActions(ctx context.Context, method, path string, in any) (s startedActions, err error) {
	err = provider.Await(ctx, pollEvery, 4*pollEvery, func() (bool, error) {
		_, err := p.call(ctx, method, path, in, &s)
		if hcloud.IsError(err, hcloud.ErrorCodeLocked) {
			return false, nil
		}
		return true, err
	})
	return s, err
}

// postAndWait makes a POST request and waits for its actions.
func (p *Provider) postAndWait(ctx context.Context, path string, in any) error {
	s, err := p.startActions(ctx, http.MethodPost, path, in)
	if err != nil {
		return err
	}
	return p.awaitActions(ctx, s)
}

// awaitActions returns once all actions have succeeded, or with the error of one that failed.
func (p *Provider) awaitActions(ctx context.Context, s startedActions) error {
	all := slices.Concat(s.Next, s.Actions)
	if s.Action != nil {
		all = slices.Insert(all, 0, *s.Action)
	}
	defer p.actions.watch(all)()
	for _, a := range all {
		needsPoll := false // The first check uses the state that is already known.
		err := provider.Await(ctx, pollEvery, pollEvery, func() (done bool, err error) {
			if needsPoll {
				err = p.poll(ctx)
			}
			a = p.actions.latest(a.ID)
			needsPoll = true
			return a.Status != statusRunning, err
		})
		switch {
		case err != nil:
			return provider.Uncertain(err)
		case a.Error != nil:
			return p.classify(a.Command, hcloud.Error{Code: hcloud.ErrorCode(a.Error.Code), Message: a.Error.Message})
		case a.Status != string(hcloud.ActionStatusSuccess):
			return unknown("%s has the status %q", a.Command, a.Status)
		}
	}
	return nil
}

// poll updates all running actions, unless another caller has just done so.
func (p *Provider) poll(ctx context.Context) error {
	unlock, err := p.actions.polling.Lock(ctx, "")
	if err != nil {
		return err
	}
	defer unlock()
	if time.Since(p.actions.lastPoll) < pollEvery {
		return nil
	}
	for ids := range slices.Chunk(p.actions.runningIDs(), actionsPerPoll) {
		var answer schema.ActionListResponse
		if _, err := p.call(ctx, http.MethodGet, "/actions?"+url.Values{"id": ids}.Encode(), nil, &answer); err != nil {
			return err
		}
		p.actions.update(answer.Actions)
	}
	p.actions.lastPoll = time.Now()
	return nil
}

// watch includes the actions in every poll until stop is called.
func (w *actionTracker) watch(all []schema.Action) (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.awaited == nil {
		w.awaited = map[int64]schema.Action{}
	}
	for _, a := range all {
		w.awaited[a.ID] = a
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, a := range all {
			delete(w.awaited, a.ID)
		}
	}
}

func (w *actionTracker) latest(id int64) schema.Action {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.awaited[id]
}

func (w *actionTracker) runningIDs() (ids []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, a := range w.awaited {
		if a.Status == statusRunning {
			ids = append(ids, idText(id))
		}
	}
	slices.Sort(ids)
	return ids
}

func (w *actionTracker) update(all []schema.Action) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range all {
		if _, ok := w.awaited[a.ID]; ok {
			w.awaited[a.ID] = a
		}
	}
}
