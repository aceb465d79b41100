//go:build machine

package backup

import "testing"

func TestLastBackupOfAMachineWithoutDataSavesNothing(t *testing.T) {
	r := newRig(t)
	r.sh("rm data/f")
	r.do("last")
	r.hasSnapshots(0)
}
