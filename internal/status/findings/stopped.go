package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// The values of a failure's instance state.
const (
	// InstanceStopped means that the provider lists the machine as switched off.
	InstanceStopped = "stopped"
	// InstanceUnlisted means that the provider does not list the machine. It may have been deleted, or only moved to where the provider
	// cannot see it.
	InstanceUnlisted = "unlisted"
)

// Stopped reports whether a machine's status shows it as switched off. m may be nil.
func Stopped(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetFailure().GetInstanceState() == InstanceStopped
}

// Unlisted reports whether a machine's status shows that its agent is silent and its provider does not list it. m may be nil.
func Unlisted(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetFailure().GetInstanceState() == InstanceUnlisted
}

// DuringPause tells the user the effects of pausing a pool's rollout, other than that machines may not interrupt their services.
const DuringPause = "stopped and silent machines are neither started nor replaced, but a shrink that you ask for goes on"
