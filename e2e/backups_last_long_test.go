//go:build machine && long

package e2e

import (
	"fmt"
	"testing"
)

func TestLastBackupReachesTheSuccessor(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.drainQuickly()
	d.applyRecipe(fmt.Sprintf(notes, "notes", "    stop: [notes]\n    startFrom: self\n    before: test ! -e /run/broken"))
	d.pv(inShell("notes-1", "echo unsaved >/var/lib/notes/f; touch /run/old")...)
	d.says("last backup of notes-1 is made first", "machine", "replace", "notes-1", "--yes")
	d.awaitOutput("active\nunsaved", inShell("notes-1", "test ! -e /run/old; systemctl is-active notes; cat /var/lib/notes/f")...)
	d.waitReady("notes", 1)

	d.pv(inShell("notes-1", "touch /run/broken")...)
	d.pv("delete", "pool", "notes", "--yes")
	d.awaitOutput("notes-1 stays because its last backup has failed", "status")
	d.pv("delete", "machine", "notes-1", "--yes")
	d.waitReady("notes", 0)
}
