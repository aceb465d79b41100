package findings

import (
	"cmp"
	"fmt"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// AwaitsPerson reports whether a silent machine is replaced only if a person says so, with `provisionr machine replace`: its ports answer,
// or it may have the only copy of its data and no restart is left to try. m may be nil.
func AwaitsPerson(m *provisionrv1.Machine) bool {
	r := m.GetStatus().GetRepair()
	waits := r.GetAnswers() || r.GetHasOnlyCopy() && r.GetStep() != provisionrv1.Repair_STEP_RESTART
	return waits && m.GetStatus().GetHold() == nil
}

// LastBackupFails reports whether a machine is draining, and its last backup has failed.
func LastBackupFails(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DRAINING && m.GetStatus().GetLastBackup().GetError() != ""
}

// KeptInstance says which instance is kept and why, as in "provider east still has instance m-1 (formerly db-1) at 10.0.0.4, which ...".
func KeptInstance(k *provisionrv1.KeptInstance) string {
	line := fmt.Sprintf("provider %s still has instance %s", k.GetProvider(), k.GetId())
	if k.GetSlot() != "" {
		line += " (formerly " + k.GetSlot() + ")"
	}
	return line + " at " + cmp.Or(k.GetAddress(), "an unknown address") + ", which may have the only copy of a pool's data"
}
