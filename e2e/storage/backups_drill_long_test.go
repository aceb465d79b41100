//go:build machine

package storage

//test:run long

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/internal/machine/drill"
)

// drilledApp is a pool with a database, and with two daemons that keep sending data to the gateway and are not listed as services. The
// daemon "early" runs in restic's group, which may use the network before the restore, so its connection is already open when the data
// arrives.
const drilledApp = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [sqlite3]
  firewall: {disabled: true}
  files:
    - {path: /srv/app/data, directory: true}
    - path: /usr/local/bin/ship
      mode: "0755"
      content: |
        #!/bin/bash
        exec 3>/dev/tcp/%[1]s/18101
        while echo "$(hostname -s) $(id -gn) $(cat /srv/app/data/note)" >&3; do sleep 2; done
  commands:
    - {name: shipper, test: systemctl is-active shipper, run: systemd-run -u shipper /usr/local/bin/ship}
    - {name: early, test: systemctl is-active early, run: "groupadd -fg %[2]d early; systemd-run -u early --gid early ship"}
    - {name: register, creates: /root/registered, run: "bash -c ': >/dev/tcp/%[1]s/18101'; touch /root/registered"}
  services:
    - name: app
      content: |
        [Service]
        ExecStart=/bin/sh -ec 'sqlite3 /srv/app/data/orders.db "create table if not exists t(a)"; exec sleep infinity'
  checks: [{name: runs, command: [systemctl, is-active, app]}]
  backups: {paths: [/srv/app/data], repository: "rest:http://%[1]s:18102/", secret: password}
`

// TestDrill tests restore drills, which restore a backup on a temporary machine and check that the services start. A drill must detect
// a corrupt database, and its machine must not be able to send the restored data anywhere.
func TestDrill(t *testing.T) {
	d := harness.StartCluster(t)
	d.SetSecret("password", "of-the-repository")
	gateway := d.Subnet.Gateway()
	listen := func(port string) net.Listener {
		l, err := net.Listen("tcp", gateway+port)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	var received sync.Map
	go collectLines(listen(":18101"), &received)
	go http.Serve(listen(":18102"), &memoryRepository{})
	d.ApplyAndWait(fmt.Sprintf(drilledApp, gateway, drill.ResticGroup))

	// The drill fails for a backup of a corrupt database, and passes for an intact one.
	d.CLI(harness.ShellArgs("app-1", "cd /srv/app/data; echo secret >note; cp orders.db /root; head -c 8192 /dev/urandom >orders.db")...)
	d.CLI("backup", "run", "app")
	d.ExpectFailure("app.service does not stay up", "backup", "drill", "app")

	d.CLI(harness.ShellArgs("app-1", "cp /root/orders.db /srv/app/data")...)
	d.CLI("backup", "run", "app")
	for _, out := range []string{d.CLI("backup", "drill", "app"), d.CLI("status")} {
		t.Log(out)
		for _, want := range []string{"app.service stayed up", "check runs passed", "that command register works"} {
			if !strings.Contains(out, want) {
				t.Errorf("the result lacks %q", want)
			}
		}
		if strings.Contains(out, "locked packages") {
			t.Error("the drill did not use the pool's lock")
		}
	}

	// The drill's machine stays isolated even after a reboot.
	d.WaitReady("app-drill", 0)
	d.CLI("workflow", "run", "backups-app-drill", "--detach")
	const reboot = "touch /run/before; systemd-run --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot --force"
	d.WaitForOutput("secret", harness.ShellArgs("app-drill-1", "cat /srv/app/data/note; "+reboot)...)
	const callOut = "test ! -e /run/before; timeout 5 setpriv --regid early --clear-groups ship 2>&1 || true"
	d.WaitForOutput("No route to host", harness.ShellArgs("app-drill-1", callOut)...)

	// Each line has a host name, a group and the data. Only the real machine may have sent the data.
	for line, want := range map[string]bool{
		"app-1 root secret": true, "app-drill-1 early ": true,
		"app-drill-1 root ": false, "app-drill-1 root secret": false, "app-drill-1 early secret": false,
	} {
		if _, got := received.Load(line); got != want {
			t.Errorf("the gateway has received %q: %v, want %v", line, got, want)
		}
	}
}

// collectLines stores each line that the listener receives as a key in lines.
func collectLines(l net.Listener, lines *sync.Map) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			for in := bufio.NewScanner(conn); in.Scan(); {
				lines.Store(in.Text(), true)
			}
		}()
	}
}
