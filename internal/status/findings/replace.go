package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// ReplaceWarning returns why a machine's replacement may not serve although the machine does, or "".
func ReplaceWarning(m *provisionrv1.Machine) string {
	refuses := m.GetStatus().GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_UNIT
	if !refuses || m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_READY {
		return ""
	}
	return Name(m) + " serves only with its earlier files, and a new machine may get those that it has refused: " +
		"first correct the pool, or run `provisionr rollout undo " + m.GetSpec().GetPool() + "`"
}
