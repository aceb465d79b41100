//go:build machine

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// notes is a pool whose service keeps its data open. It takes a name and further lines of backups.
const notes = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: %s}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  services:
    - name: notes
      content: |
        [Service]
        StateDirectory=notes
        ExecStart=sh -c 'exec sleep infinity >>/var/lib/notes/f'
  backups:
    paths: [/var/lib/notes]
%s
`

// says expects a command to succeed and print something.
func (d *dev) says(want string, args ...string) {
	d.t.Helper()
	if out := d.pv(args...); !strings.Contains(out, want) {
		d.t.Fatalf("provisionr %q does not print %q:\n%s", args, want, out)
	}
}

// refuses expects a command to fail and print something.
func (d *dev) refuses(want string, args ...string) {
	d.t.Helper()
	if out, err := d.try(args...); err == nil || !strings.Contains(out+err.Error(), want) {
		d.t.Fatalf("provisionr %q does not fail with %q: %v\n%s", args, want, err, out)
	}
}

func inShell(slot, script string) []string {
	return []string{"exec", "--timeout", "10m", slot, "--", "bash", "-ec", script}
}

func TestBackups(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.pv("apply", "--yes", "-f", d.manifest(fmt.Sprintf(notes, "notes", `
    stop: [notes]
    startFrom: self
    drill:
      check: |
        grep -x saved /var/lib/notes/f
        systemctl is-active notes
        peer=$(getent hosts notes.provisionr.internal | cut -d' ' -f1)
        [ "$peer" = "$(getent hosts notes-1.provisionr.internal | cut -d' ' -f1)" ]
        if timeout 5 bash -c ": </dev/tcp/$peer/22"; then exit 1; fi`)))
	d.pv(inShell("notes-1", "echo saved >/var/lib/notes/f")...)
	d.says("stopping notes.service", "backup", "run", "notes")
	d.says("has its turn: step save", "events")
	d.awaitOutput("0 failed, 0 not provable", "verify", "notes")

	d.pv(inShell("notes-1", "echo later >/var/lib/notes/f")...)
	d.refuses("replaces /var/lib/notes", "backup", "restore", "notes-1")
	d.pv("backup", "restore", "notes-1", "--yes")
	d.says("saved\nlater\nactive", inShell("notes-1", "cd /var/lib; cat notes/f .provisionr-restore-*/replaced/f; systemctl is-active notes")...)

	d.says("the drill has passed", "backup", "drill", "notes")
	d.says("last restored successfully", "status")
	d.refuses("The last backup of notes-1 is", "delete", "pool", "notes")

	d.pv(inShell("notes-1", "echo lost >/var/lib/notes/f")...)
	d.pv("delete", "machine", "notes-1", "--yes")
	d.awaitOutput("active\nsaved", inShell("notes-1", "systemctl is-active notes; cat /var/lib/notes/f")...)
	d.waitReady("notes", 1)
	d.waitReady("notes-drill", 0)
}
