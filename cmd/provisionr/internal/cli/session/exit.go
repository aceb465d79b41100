package session

import (
	"context"
	"fmt"
)

// Exit is an error that sets the exit code without printing a message.
type Exit int

func (e Exit) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// Exit codes, other than 0 and those of remote commands.
const (
	ExitError       Exit = 1
	ExitChanges     Exit = 2
	ExitInterrupted Exit = 130
	ExitNotRun      Exit = 255
)

// Interruptible runs work that cannot be cancelled, such as reading a pipe, and returns its result. If ctx ends first, it returns
// [ExitInterrupted] and abandons the work, which must therefore have no side effects.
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
