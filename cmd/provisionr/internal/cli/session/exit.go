package session

import (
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
