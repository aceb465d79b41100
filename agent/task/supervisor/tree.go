package supervisor

import (
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// Grace is the time between SIGTERM and SIGKILL.
const Grace = 10 * time.Second

// Tree runs a command in a systemd scope, and can kill its whole process tree. It treats every descendant of the calling process as
// part of that command, so it is used in a dedicated supervisor process.
type Tree struct {
	// Scope is the name of the unit to run in.
	Scope string
	// Systemd makes the scope.
	Systemd *host.Systemd
}
