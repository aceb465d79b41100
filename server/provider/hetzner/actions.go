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
	// pollEvery makes the polls 720 an hour at most, however many callers wait.
	pollEvery = 5 * time.Second
	// actionsPerPoll is as many as the SDK's own waiter asks for.
	actionsPerPoll = 25
	running        = string(hcloud.ActionStatusRunning)
)

// actions holds the latest state of the actions that callers wait for. The zero value is ready.
type actions struct {
	polling provider.Locks
	polled  time.Time // guarded by polling

	mu      sync.Mutex
	awaited map[int64]schema.Action
}

// started is the part of every answer that names the actions which a request has started.
type started struct {
	Action  *schema.Action  `json:"action"`
	Next    []schema.Action `json:"next_actions"`
	Actions []schema.Action `json:"actions"`
}

// start makes a changing request. It repeats it while another action locks the resource, since that refusal has no effect.
func (p *Provider) start(ctx context.Context, method, path string, in any) (s started, err error) {
	err = provider.Await(ctx, pollEvery, 4*pollEvery, func() (bool, error) {
		_, err := p.call(ctx, method, path, in, &s)
		if hcloud.IsError(err, hcloud.ErrorCodeLocked) {
			return false, nil
		}
		return true, err
	})
	return s, err
}

// act makes a POST request and waits for its actions.
func (p *Provider) act(ctx context.Context, path string, in any) error {
	s, err := p.start(ctx, http.MethodPost, path, in)
	if err != nil {
		return err
	}
	return p.await(ctx, s)
}

// await returns once all actions have succeeded, or with the error of one that failed.
func (p *Provider) await(ctx context.Context, s started) error {
	all := slices.Concat(s.Next, s.Actions)
	if s.Action != nil {
		all = slices.Insert(all, 0, *s.Action)
	}
	defer p.actions.watch(all)()
	for _, a := range all {
		due := false // The first look needs no call.
		err := provider.Await(ctx, pollEvery, pollEvery, func() (done bool, err error) {
			if due {
				err = p.poll(ctx)
			}
			a, due = p.actions.latest(a.ID), true
			return a.Status != running, err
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
	if time.Since(p.actions.polled) < pollEvery {
		return nil
	}
	for ids := range slices.Chunk(p.actions.running(), actionsPerPoll) {
		var answer schema.ActionListResponse
		if _, err := p.call(ctx, http.MethodGet, "/actions?"+url.Values{"id": ids}.Encode(), nil, &answer); err != nil {
			return err
		}
		p.actions.update(answer.Actions)
	}
	p.actions.polled = time.Now()
	return nil
}

// watch has actions polled until stop is called.
func (w *actions) watch(all []schema.Action) (stop func()) {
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

func (w *actions) latest(id int64) schema.Action {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.awaited[id]
}

func (w *actions) running() (ids []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, a := range w.awaited {
		if a.Status == running {
			ids = append(ids, idText(id))
		}
	}
	slices.Sort(ids)
	return ids
}

func (w *actions) update(all []schema.Action) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range all {
		if _, ok := w.awaited[a.ID]; ok {
			w.awaited[a.ID] = a
		}
	}
}
