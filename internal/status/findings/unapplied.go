package findings

import (
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const waitsForHold = "a change waits until its hold ends"

// Unapplied returns the reason why a machine's agent has left a change unapplied, or "". The change may come from another pool, because
// a machine's files and firewall can depend on other pools. hold is the operator's hold that freezes the machine, or nil.
//
// A change that the agent is still applying is not reported. Otherwise a large pool would stop being up to date whenever a machine that
// it refers to is added or removed.
func Unapplied(agent *provisionrv1.AgentStatus, hold *provisionrv1.Hold) string {
	switch {
	case agent == nil, agent.GetConverged():
		return ""
	case hold != nil && len(agent.GetInterrupts()) > 0:
		return waitsForHold + ": " + text.Few(agent.GetInterrupts())
	case hold != nil:
		return waitsForHold
	case agent.GetFailed(), agent.GetFailure() != nil: // During a retry, Failed is false but Failure stays set.
		return "its agent cannot apply a change"
	case len(agent.GetInterrupts()) > 0:
		return "a change waits until the machine may be interrupted: " + text.Few(agent.GetInterrupts())
	}
	return ""
}
