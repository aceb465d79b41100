//go:build machine && long

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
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

// diskMachine runs scripts that can use what testdata/kept/disk.sh defines.
type diskMachine struct {
	*bare
	t *testing.T
	d *dev
}

func (m diskMachine) script(text string) string {
	return string(read(m.t, "testdata/kept/disk.sh")) + "\nset -eux\n" + text
}

func (m diskMachine) run(script string) {
	m.t.Helper()
	m.must(m.t, m.script(script))
}

func (m diskMachine) await(script string) {
	m.t.Helper()
	m.d.eventually(script, 4*time.Minute, func() error {
		if out, err := m.sh(m.t, m.script("trap 'journalctl -n 20 -u provisionr-agent' EXIT\n"+script)); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
}

func (m diskMachine) join() {
	m.t.Helper()
	m.must(m.t, m.d.awaitOutput("curl", "machine", "adopt", "db-1", "--address", m.address))
}

// holdUpload returns a site that answers one download with what was uploaded before.
func holdUpload() http.HandlerFunc {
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

// The provider local has no disks, so its containers are adopted, and get an imitation.
// Safeguard: No service starts without its disk, and the files on the disk keep their owners on the next machine.
func TestDiskOutlivesItsMachine(t *testing.T) {
	t.Parallel()
	network := prepareBare(t, "t-kept", "")
	d := startDev(t, "--no-local", "--network-host", "rack="+network.subnet.Gateway())
	d.pv("apply", "-f", d.manifest(bareMetal(network)+poolWithDisk), "--yes", "--no-wait")
	first, next := diskMachine{network.neighbour(t, 1, ""), t, d}, diskMachine{network.neighbour(t, 2, ""), t, d}

	t.Log("On the first machine, postgres gets the UID under which the next one runs its system bus.")
	first.awaitBoot(t, d)
	first.run("sed -i s/^messagebus:x:100:/messagebus:x:150:/ /etc/passwd; systemctl restart dbus; prepare_machine; attach_disk")
	first.join()
	first.await(`systemctl is-active timer-stamp.timer; sql "CREATE TABLE t AS SELECT 'kept'"`)
	first.run("test $(id -u postgres) = 100; runuser -u app touch /srv/data/app/file; save_disk")

	t.Log("The next machine has the rows, and the files have their owners.")
	network.lab.Serve("disk.example.com", 8000, holdUpload())
	first.run("curl -fsS -T /var/disk.tar http://disk.example.com:8000/")
	next.awaitBoot(t, d)
	next.run("curl -fsS -o /var/disk.tar http://disk.example.com:8000/; useradd -m other; prepare_machine; attach_disk")
	d.pv("delete", "machine", "db-1", "--yes")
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
	d.kill()
	defer d.start()
	_, _ = next.sh(t, "systemctl reboot") // The shutdown may kill the command.
	next.await("test ! -e /run/before; systemctl is-system-running | grep -xE 'running|degraded'")
	next.run(`systemctl is-active ssh; systemctl is-active provisionr-agent
		systemctl start timer-stamp 2>&1 | grep 'Assertion failed'
		journalctl -b -u postgresql@15-main | grep 'Assertion failed'
		test -z "$(ls -A /srv/data)"`)

	t.Log("The services start when the disk appears.")
	next.run("attach_disk")
	next.await("sql 'TABLE t' | grep kept; systemctl is-active unlisted")
}
