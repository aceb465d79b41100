//go:build machine && long

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/labtest"
)

func TestDefaultRepository(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	l, err := net.Listen("tcp", d.subnet.Gateway()+":9000")
	if err != nil {
		t.Fatal(err)
	}
	storage, url := &http.Server{Handler: labtest.Restic()}, "rest:http://"+l.Addr().String()
	go storage.Serve(l)
	t.Cleanup(func() { storage.Close() })

	d.pv("apply", "--yes", "-f", d.manifest(fmt.Sprintf(notes, "notes", "    drill: {check: grep -x saved /var/lib/notes/f}")))
	d.pv(inShell("notes-1", "echo saved >/var/lib/notes/f")...)
	invocation := inShell("notes-1", "systemctl show -p InvocationID notes")
	before := d.pv(invocation...)

	d.setSecret("backup-key", "0123456789abcdef0123456789abcdef")
	d.says("--move notes", "backup", "default", url)
	d.refuses("restores no longer look", "backup", "default", "--move", "notes")
	d.says(url+"/notes", "backup", "default", "--move", "notes", "--yes")
	d.pv("backup", "run", "notes")
	d.says(before, invocation...)
	d.says("the drill has passed", "backup", "drill", "notes")

	d.pv("scale", "notes", "0", "--yes")
	d.waitReady("notes", 0)
	d.says("notes-1", "backup", "list", "notes")
	d.pv("delete", "pool", "notes", "--yes", "--wait")
	d.says("inherited", "backup", "list", "notes")

	d.pv("apply", "--yes", "-f", d.manifest(fmt.Sprintf(notes, "copy", "    startFrom: notes")))
	d.says("saved", inShell("copy-1", "cat /var/lib/notes/f")...)
	d.pv("backup", "run", "copy")
	d.refuses("wrong password", "backup", "restic", "copy-1", "--", "-r", url+"/notes", "snapshots")

	d.pv(inShell("copy-1", "systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl stop provisionr-agent")...)
	d.awaitOutput("does not answer", "status")
	d.says("copy-1", "backup", "list", "copy")
}
