package session

import (
	"context"
	"time"
)

// Interruptible returns the result of work that cannot be cancelled, such as reading a pipe, or exitInterrupted as soon as ctx ends.
// The work then ends with the process, so it must change nothing.
func Interruptible[T any](ctx context.Context, work func() (T, error)) (T, error) {
	var (
		result, none T
		err          error
	)
	done := make(chan struct{})
	go func() {
		defer close(done)
		result, err = work()
	}()
	select {
	case <-ctx.Done():
		return none, ExitInterrupted
	case <-done:
		return result, err
	}
}

// Pause waits for d, or until ctx ends.
func Pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
