//go:build machine

package storage

//test:run long

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// rowsPool has a database whose load pauses after the first row while /srv/db/pause exists, and does so only once. Its service cannot
// start without initialize. If a row says "damaged", the drill fails and leaves a secret in the journal.
const rowsPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: rows}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  bake: false
  files: [{path: /srv/db, directory: true}, {path: /etc/db-password, secret: repo}]
  firewall: {rules: [{name: clients, ports: ["5000"], from: [network]}]}
  services:
    - name: db
      initialize: {command: [sh, -c, "echo PORT=5000 >/var/lib/db.env"], creates: /var/lib/db.env, oncePer: machine}
      content: |
        [Service]
        EnvironmentFile=/var/lib/db.env
        ExecStart=systemd-socket-activate --accept --inetd --listen ${PORT} cat /srv/db/rows
        [Install]
        WantedBy=multi-user.target
  backups:
    secret: repo
    dump: cat /srv/db/rows
    load: |
      read -r first; echo $first >/srv/db/rows
      if rm /srv/db/pause; then sleep infinity; fi
      cat >>/srv/db/rows
    drill:
      check: |
        systemctl is-active db
        if grep -q damaged /srv/db/rows; then
          systemd-run --wait --unit db@check sh -c 'echo cannot use $(cat /etc/db-password)'; exit 1
        fi
`

// TestLoadPasswordAndDrill interrupts loads, changes the repository's password, and has a drill pass and fail.
func TestLoadPasswordAndDrill(t *testing.T) {
	d := harness.StartCluster(t)
	on := func(script string) []string { return harness.ShellArgs("rows-1", script) }
	d.SetSecret("repo", "first-password")
	d.ApplyAndWait(rowsPool)
	d.CLI(on("seq 60 >/srv/db/rows")...)
	d.CLI("backup", "run", "rows")
	d.CLI(on("seq 70 >/srv/db/rows")...)
	address := strings.Fields(d.CLI(on("hostname -I")...))[0]
	connect := func() error {
		conn, err := net.DialTimeout("tcp", net.JoinHostPort(address, "5000"), 5*time.Second)
		if err == nil {
			conn.Close()
		}
		return err
	}
	wantNoClients := func() {
		t.Helper()
		if connect() == nil {
			t.Error("a client has reached half a database")
		}
	}
	beginLoad := func() {
		d.CLI(on("touch /srv/db/pause")...)
		d.CLI("workflow", "run", "backups-rows-restore", "-p", "machine=rows-1", "-p", "snapshot=latest", "--detach")
		d.WaitForOutput("paused", on("[ ! -e /srv/db/pause ] && echo paused")...)
		wantNoClients()
	}
	wantEarlierData := func() {
		d.Eventually("clients are admitted", 3*time.Minute, connect)
		d.ExpectOutput("70 /srv/db/rows", on("wc -l /srv/db/rows")...)
		d.WaitReady("rows", 1)
	}

	beginLoad()
	d.CLI("workflow", "cancel", "backups-rows-restore-1")
	wantEarlierData()
	d.CLI("wait", "run/backups-rows-restore-1", "--for", "state in (cancelled)", "--timeout", "3m")
	d.ExpectOutput("rows-1 has its earlier data", "workflow", "show", "backups-rows-restore-1", "-o", "json")

	beginLoad()
	d.CLI(on("touch /run/first-boot; systemd-run sh -c 'sleep 1; systemctl reboot'")...)
	d.WaitForOutput("active", on("[ ! -e /run/first-boot ] && systemctl is-active -q db && echo active")...)
	if connect() == nil { // The agent may have put the data back already.
		d.ExpectOutput("70 /srv/db/rows", on("wc -l /srv/db/rows")...)
	}
	_, _ = d.TryCLI("workflow", "cancel", "backups-rows-restore-2") // The run may have failed by now.
	wantEarlierData()

	d.SetSecret("repo", "second-password")
	d.CLI("wait", "rows")
	d.CLI("backup", "run", "rows")
	d.WaitForOutput("wrong password", on("RESTIC_PASSWORD=first-password restic -r /var/backups/provisionr cat config 2>&1 || true")...)

	d.ExpectOutput("the drill has passed", "backup", "drill", "rows")
	d.WaitReady("rows-drill", 0)
	d.CLI(on("echo damaged >>/srv/db/rows")...)
	d.CLI("backup", "run", "rows")
	d.ExpectFailure("the script check failed", "backup", "drill", "rows")
	d.WaitReady("rows-drill", 0)
	d.ExpectOutput("cannot use [secret repo]", "workflow", "logs", "backups-rows-drill-2")
}
