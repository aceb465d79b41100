package findings

import (
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Unapplied returns why a machine's agent has left a change unapplied, or "". The change need not be one of the machine's own pool: its
// files and firewall also follow other pools. hold is the machine's hold, or nil.
//
// An agent that is merely at work has left nothing unapplied. Otherwise a large pool would stop being up to date whenever a machine
// that it refers to comes or goes.
func Unapplied(agent *provisionrv1.AgentStatus, hold *provisionrv1.Hold) string {
	switch {
	case agent == nil, agent.GetConverged():
		return ""
	case hold != nil:
		return "a change waits until its hold ends"
	case agent.GetFailed(), agent.GetFailure() != nil: // Only the failure stays set while the agent tries again.
		return "its agent cannot apply a change"
	case len(agent.GetInterrupts()) > 0:
		return "a change waits until the machine may be interrupted: " + text.Few(agent.GetInterrupts())
	}
	return ""
}
