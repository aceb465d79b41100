//go:build machine

package backup

import "testing"

func TestLastBackupOfAMachineWithoutDataSavesNothing(t *testing.T) {
	r := newTestMachine(t)
	r.sh("rm data/f")
	r.mustDo("last")
	r.wantSnapshots(0)
}
