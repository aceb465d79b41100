package findings

import (
	"cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The values of a failure's instance state.
const (
	// InstanceStopped means that the provider lists the machine as switched off.
	InstanceStopped = "stopped"
	// InstanceUnlisted means that the provider does not list the machine. It may have been deleted, or only moved to where the provider
	// cannot see it.
	InstanceUnlisted = "unlisted"
)

// InstanceStateOf returns the instance state that is the given cause of a repair, or "".
func InstanceStateOf(cause provisionrv1.Repair_Cause) string {
	switch cause {
	case provisionrv1.Repair_CAUSE_STOPPED:
		return InstanceStopped
	case provisionrv1.Repair_CAUSE_UNLISTED:
		return InstanceUnlisted
	}
	return ""
}

// RepairCause is the inverse of [InstanceStateOf].
func RepairCause(instanceState string) provisionrv1.Repair_Cause {
	switch instanceState {
	case InstanceStopped:
		return provisionrv1.Repair_CAUSE_STOPPED
	case InstanceUnlisted:
		return provisionrv1.Repair_CAUSE_UNLISTED
	}
	return provisionrv1.Repair_CAUSE_SILENT
}

// InstanceState returns the instance state in a machine's status, or "". m may be nil.
func InstanceState(m *provisionrv1.Machine) string {
	return cmp.Or(InstanceStateOf(m.GetStatus().GetRepair().GetCause()), m.GetStatus().GetFailure().GetInstanceState())
}

// Stopped reports whether a machine's status shows it as switched off. m may be nil.
func Stopped(m *provisionrv1.Machine) bool { return InstanceState(m) == InstanceStopped }

// Unlisted reports whether a machine's status shows that its agent is silent and its provider does not list it. m may be nil.
func Unlisted(m *provisionrv1.Machine) bool { return InstanceState(m) == InstanceUnlisted }

// DuringPause tells the user the effects of pausing a pool's rollout, other than that machines may not interrupt their services.
const DuringPause = "stopped and silent machines are neither started nor replaced, but a shrink that you ask for goes on"
