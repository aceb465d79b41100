//go:build machine

package backup

import "testing"

// The subcommand "last" makes the final backup before a machine is deleted. Unlike a regular backup, it succeeds without a snapshot if
// there is no data. data/f is the test machine's only data file.
func TestLastBackupOfAMachineWithoutDataSavesNothing(t *testing.T) {
	r := newTestMachine(t)
	r.sh("rm data/f")
	r.mustDo("last")
	r.wantSnapshots(0)
}
