// Package execution runs the commands that people start in the console, and keeps their results in memory for a while.
//
// A command outlives the request that starts it, so that a reload neither ends it nor runs it again. It still runs as the caller, and
// ends when the caller loses the right to it.
package execution

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// maxRuns bounds a store. A run that has ended makes room, and a new one is refused if all are running.
	maxRuns = 32
	// maxOwn bounds how many of them one user has running.
	maxOwn = 8
	// kept is how long a run stays after its end.
	kept = time.Hour
)

// Key identifies a run by who started it, with which credential, and the address of its page.
type Key struct{ User, Credential, Address string }

// Store holds the latest runs. The zero value is ready, and its methods may be called concurrently.
type Store struct {
	mu   sync.Mutex
	runs []*Run
}

// Find returns the run with a key, or nil.
func (s *Store) Find(key Key) *Run {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.find(key)
}

// Running yields the address and the request of each run that a user has started with a credential, until it ends.
func (s *Store) Running(user, credential string) iter.Seq2[string, *provisionrv1.ExecRequest] {
	return func(yield func(string, *provisionrv1.ExecRequest) bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, r := range s.runs {
			if r.key.User == user && r.key.Credential == credential && !r.ended() && !yield(r.key.Address, r.request) {
				return
			}
		}
	}
}

func (s *Store) find(key Key) *Run {
	if i := slices.IndexFunc(s.runs, func(r *Run) bool { return r.key == key }); i >= 0 {
		return s.runs[i]
	}
	return nil
}

// Start runs a command on the expected number of machines, unless the key has a run already. Only the values of ctx are used.
func (s *Store) Start(
	ctx context.Context, key Key, api provisionrv1.MachineServiceClient, req *provisionrv1.ExecRequest, expected int,
) (*Run, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if run := s.find(key); run != nil {
		return run, nil
	}
	if err := s.makeRoom(key.User); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	run := &Run{
		key: key, request: req, expected: expected, stop: stop, done: make(chan struct{}),
		active: map[string]*capture{}, outputs: map[outcome]Output{},
	}
	s.runs = append(s.runs, run)
	go func() {
		run.execute(ctx, api)
		time.AfterFunc(kept, func() { s.forget(key) }) // It holds the key alone, so that a run that has made room is freed.
	}()
	return run, nil
}

// makeRoom frees a place for a user's run. It drops the oldest output of whoever has most, so that nobody displaces all others.
func (s *Store) makeRoom(user string) error {
	var ended []*Run
	held, running := map[string]int{}, 0
	for _, r := range s.runs {
		held[r.key.User]++
		if r.ended() {
			ended = append(ended, r)
		} else if r.key.User == user {
			running++
		}
	}
	switch {
	case running >= maxOwn:
		return errs.New(errs.Exhausted, "cannot run the command: you are running %d others in this console", maxOwn).
			WithHint("stop one, or wait for it to end")
	case len(s.runs) < maxRuns:
		return nil
	case len(ended) == 0:
		return errs.New(errs.Exhausted, "cannot run the command: this server's console is running %d others", maxRuns).
			WithHint("wait for one to end, or use provisionr exec")
	}
	dropped := slices.MaxFunc(ended, func(a, b *Run) int { return held[a.key.User] - held[b.key.User] })
	s.runs = slices.DeleteFunc(s.runs, func(r *Run) bool { return r == dropped })
	return nil
}

func (s *Store) forget(key Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs = slices.DeleteFunc(s.runs, func(r *Run) bool { return r.key == key && r.ended() })
}
