//go:build machine

package storage

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const poolWithDisk = `  packages: [postgresql, e2fsprogs]
  filesystems: [{path: /srv/data, device: /dev/kept}]
  users: [{name: app}]
  files: [{path: /srv/data/app, directory: true, owner: app, group: app}]
  commands:
    - name: data
      test: test -L /var/lib/postgresql/15
      run: |
        test -d /srv/data/15 || cp -a /var/lib/postgresql/15 /srv/data
        rm -r /var/lib/postgresql/15
        ln -s /srv/data/15 /var/lib/postgresql/15
  services: [postgresql, ssh]
  timers: [{name: stamp, schedule: "30 2 * * *", run: touch /srv/data/stamp}]
`

// diskMachine is an adopted machine with a simulated disk. Its scripts can call the functions of testdata/kept/disk.sh.
type diskMachine struct {
	*harness.UnmanagedMachine
	t *testing.T
	d *harness.Cluster
}

func (m diskMachine) script(text string) string {
	return string(harness.ReadFile(m.t, "testdata/kept/disk.sh")) + "\nset -eux\n" + text
}

func (m diskMachine) run(script string) {
	m.t.Helper()
	m.Shell(m.t, m.script(script))
}

func (m diskMachine) await(script string) {
	m.t.Helper()
	m.d.Eventually(script, 4*time.Minute, func() error {
		if out, err := m.TryShell(m.t, m.script("trap 'journalctl -n 20 -u provisionr-agent' EXIT\n"+script)); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
}

func (m diskMachine) join() {
	m.t.Helper()
	m.Shell(m.t, m.d.CLI("machine", "adopt", "db-1", "--address", m.Address, "--audit=false"))
}

// relayUpload returns a handler that stores an uploaded body and serves it to the next GET request.
func relayUpload() http.HandlerFunc {
	uploads := make(chan []byte, 1)
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_, _ = w.Write(<-uploads)
			return
		}
		body, _ := io.ReadAll(r.Body) // curl reports a failure.
		uploads <- body
	}
}

// TestDiskOutlivesItsMachine moves a disk with a database to a machine whose accounts have other UIDs. The local provider has no disks,
// so the test adopts two containers and simulates the disk.
//
// Safeguard: No service starts without its disk, and the files on the disk keep their owners on the next machine.
//
//test:run release
func TestDiskOutlivesItsMachine(t *testing.T) {
	t.Parallel()
	network := harness.PrepareUnmanagedMachine(t, "t-kept", "")
	d := harness.StartCluster(t, "--no-local", "--network-host", "rack="+network.Subnet.Gateway())
	d.CLI("apply", "-f", d.WriteManifest(harness.MinimalStaticPoolManifest(network)+poolWithDisk), "--yes", "--no-wait")
	first, next := diskMachine{network.BootNeighbour(t, 1, ""), t, d}, diskMachine{network.BootNeighbour(t, 2, ""), t, d}

	t.Log("On the first machine, postgres gets the UID under which the next one runs its system bus.")
	first.WaitForBoot(t, d)
	first.run("sed -i s/^messagebus:x:100:/messagebus:x:150:/ /etc/passwd; systemctl restart dbus; prepare_machine; attach_disk")
	first.join()
	first.await(`systemctl is-active timer-stamp.timer; sql "CREATE TABLE t AS SELECT 'kept'"`)
	first.run("test $(id -u postgres) = 100; runuser -u app touch /srv/data/app/file; save_disk")

	t.Log("The next machine has the rows, and the files have their owners.")
	network.Lab.Serve("disk.example.com", 8000, relayUpload())
	first.run("curl -fsS -T /var/disk.tar http://disk.example.com:8000/")
	next.WaitForBoot(t, d)
	next.run("curl -fsS -o /var/disk.tar http://disk.example.com:8000/; useradd -m other; prepare_machine; attach_disk")
	d.CLI("delete", "machine", "db-1", "--yes")
	next.join()
	next.await("sql 'TABLE t' | grep kept")
	next.run(`test $(stat -c %U:%G /srv/data/app/file) = app:app
		test $(stat -c %U:%G /home/other) = other:other
		test $(stat -c %U /proc/$(systemctl show -P MainPID dbus)) = messagebus
		resolvectl status; loginctl`)

	t.Log("Services that run without the drop-ins, as after an upgrade, get them without a restart.")
	next.await("test -e /etc/systemd/system/timer-stamp.service.d/*filesystems.conf")
	next.run(`systemctl stop provisionr-agent; rm /etc/systemd/system/*.d/*filesystems.conf; start_unlisted_daemon
		systemctl show -P InvocationID postgresql@15-main unlisted >/run/before; systemctl start provisionr-agent`)
	next.await("systemctl show -P After unlisted | grep srv-data.mount")
	next.run("systemctl show -P InvocationID postgresql@15-main unlisted | cmp - /run/before; save_disk")

	t.Log("A boot without the disk and without servers starts only ssh and the agent.")
	d.Kill()
	defer d.Start()
	_, _ = next.TryShell(t, "systemctl reboot") // The shutdown may kill the command.
	next.await("test ! -e /run/before; systemctl is-system-running | grep -xE 'running|degraded'")
	next.run(`systemctl is-active ssh; systemctl is-active provisionr-agent
		systemctl start timer-stamp 2>&1 | grep 'Assertion failed'
		journalctl -b -u postgresql@15-main | grep 'Assertion failed'
		test -z "$(ls -A /srv/data)"`)

	t.Log("The services start when the disk appears.")
	next.run("attach_disk")
	next.await("sql 'TABLE t' | grep kept; systemctl is-active unlisted")
}
