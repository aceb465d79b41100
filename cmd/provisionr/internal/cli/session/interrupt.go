package session

import (
	"context"
)

// Interruptible returns the result of work that cannot be cancelled, such as reading a pipe, or [ExitInterrupted] as soon as ctx ends.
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
