//go:build machine

package storage

//test:run long

import (
	"fmt"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestLastBackupReachesTheSuccessor checks that a machine makes a final backup before it is replaced, and that its replacement starts
// from that backup.
func TestLastBackupReachesTheSuccessor(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DrainQuickly()
	d.ApplyAndWait(fmt.Sprintf(notesPoolFormat, "notes", "    stop: [notes]\n    before: test ! -e /run/broken"))
	d.CLI(harness.ShellArgs("notes-1", "echo unsaved >/var/lib/notes/f; touch /run/old")...)
	d.ExpectOutput("last backup of notes-1 is made with clients shut out", "machine", "replace", "notes-1", "--yes")
	d.WaitForOutput("active\nunsaved", harness.ShellArgs("notes-1", "test ! -e /run/old; systemctl is-active notes; cat /var/lib/notes/f")...)
	d.WaitReady("notes", 1)

	// A machine whose service cannot run is backed up too.
	d.CLI(harness.ShellArgs("notes-1", "echo later >/var/lib/notes/f; touch /run/old; mkdir -p /run/systemd/system/notes.service.d; "+
		`printf '[Service]\nExecStartPre=/bin/false\n' >/run/systemd/system/notes.service.d/fail.conf; systemctl daemon-reload; systemctl stop notes`)...)
	d.WaitForOutput("degraded", "get", "machines")
	d.ExpectOutput("last backup of notes-1 is made with clients shut out", "machine", "replace", "notes-1", "--yes")
	d.WaitForOutput("active\nlater", harness.ShellArgs("notes-1", "test ! -e /run/old; systemctl is-active notes; cat /var/lib/notes/f")...)
	d.WaitReady("notes", 1)

	// If the final backup fails, the machine stays until it is deleted explicitly.
	d.CLI(harness.ShellArgs("notes-1", "touch /run/broken")...)
	d.CLI("delete", "pool", "notes", "--yes")
	d.WaitForOutput("notes-1 stays because its last backup has failed", "status")
	d.CLI("delete", "machine", "notes-1", "--yes")
	d.WaitReady("notes", 0)
}
