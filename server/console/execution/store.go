// Package execution runs the commands that users start in the console, and keeps their results in memory for a while.
//
// A command outlives the HTTP request that starts it, so that reloading the page neither stops nor repeats it. It still runs as the
// caller, and ends if the caller loses the permission to run it.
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
	// maxRuns is the capacity of a store. When the store is full, a finished run is evicted. If none has finished, a new run is
	// refused.
	maxRuns = 32
	// maxRunningPerUser is the number of commands that one user may run at once.
	maxRunningPerUser = 8
	// retention is how long a finished run is stored.
	retention = time.Hour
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

// Running yields the page's URL and the request of each unfinished run that a user started with the given credential.
func (s *Store) Running(user, credential string) iter.Seq2[string, *provisionrv1.ExecRequest] {
	return func(yield func(string, *provisionrv1.ExecRequest) bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, r := range s.runs {
			isOwn := r.key.User == user && r.key.Credential == credential
			if isOwn && !r.ended() && !yield(r.key.Address, r.request) {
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

// Start runs a command in the background, or returns the existing run with the same key. expectedMachines is used to report progress.
// The run uses the values of ctx, but is not cancelled with it.
func (s *Store) Start(
	ctx context.Context, key Key, api provisionrv1.MachineServiceClient, req *provisionrv1.ExecRequest, expectedMachines int,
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
		key: key, request: req, expectedMachines: expectedMachines, stop: stop, done: make(chan struct{}),
		active: map[string]*capture{}, outputs: map[outcome]Output{},
	}
	s.runs = append(s.runs, run)
	go func() {
		run.execute(ctx, api)
		// The timer refers only to the key, so that an evicted run can be garbage-collected.
		time.AfterFunc(retention, func() { s.forget(key) })
	}()
	return run, nil
}

// makeRoom checks that user may start another run, and evicts a finished run if the store is full. It chooses the oldest finished run
// of the user with the most runs, so that one user cannot evict everybody else's output.
func (s *Store) makeRoom(user string) error {
	var ended []*Run
	runsByUser, running := map[string]int{}, 0
	for _, r := range s.runs {
		runsByUser[r.key.User]++
		if r.ended() {
			ended = append(ended, r)
		} else if r.key.User == user {
			running++
		}
	}
	switch {
	case running >= maxRunningPerUser:
		return errs.New(errs.Exhausted, "cannot run the command: you are running %d others in this console", maxRunningPerUser).
			WithHint("stop one, or wait for it to end")
	case len(s.runs) < maxRuns:
		return nil
	case len(ended) == 0:
		return errs.New(errs.Exhausted, "cannot run the command: this server's console is running %d others", maxRuns).
			WithHint("wait for one to end, or use provisionr exec")
	}
	dropped := slices.MaxFunc(ended, func(a, b *Run) int { return runsByUser[a.key.User] - runsByUser[b.key.User] })
	s.runs = slices.DeleteFunc(s.runs, func(r *Run) bool { return r == dropped })
	return nil
}

func (s *Store) forget(key Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs = slices.DeleteFunc(s.runs, func(r *Run) bool { return r.key == key && r.ended() })
}
