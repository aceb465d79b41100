package supervisor

import (
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// Grace is the time between SIGTERM and SIGKILL.
const Grace = 10 * time.Second

// Tree runs the one command of a supervisor. It takes every descendant of the calling process for one of that command's.
type Tree struct {
	// Scope is the name of the unit to run in.
	Scope string
	// Systemd makes the scope.
	Systemd *host.Systemd
}
