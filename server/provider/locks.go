package provider

import (
	"context"
	"sync"
)

// Locks holds one lock per key in use. The zero value is ready for use.
type Locks struct {
	mu sync.Mutex
	// held has a channel for each locked key, which is closed on unlock.
	held map[string]chan struct{}
}

// Lock waits for the key's lock. It returns an Unknown error if ctx ends first.
func (l *Locks) Lock(ctx context.Context, key string) (unlock func(), err error) {
	l.mu.Lock()
	for l.held[key] != nil {
		released := l.held[key]
		l.mu.Unlock()
		select {
		case <-released:
		case <-ctx.Done():
			return nil, Errorf(Unknown, "waiting for another call to the provider: %w", ctx.Err())
		}
		l.mu.Lock()
	}
	defer l.mu.Unlock()
	if l.held == nil {
		l.held = map[string]chan struct{}{}
	}
	l.held[key] = make(chan struct{})
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		close(l.held[key])
		delete(l.held, key)
	}, nil
}
