//go:build machine

package e2e

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// operated is a pool with the programs that the built-in workflows take as parameters. /srv/valid lists the passwords that a machine
// accepts, and /srv/used holds the one that it presents.
const operated = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  users:
    - {name: rundeck, admin: true}
  files:
    - {path: /opt/key, secret: key}
    - {path: /opt/accept, mode: "0755", content: "#!/bin/sh\necho $SECRET | tee -a /srv/valid\n"}
    - {path: /opt/use, mode: "0755", content: "#!/bin/sh\ngrep -x $SECRET /srv/valid >/srv/used\n"}
    - {path: /opt/revoke, mode: "0755", content: "#!/bin/sh\necho $SECRET >/srv/valid\n"}
    - {path: /opt/drain, mode: "0755", content: "#!/bin/sh\nmv /srv/data /srv/moving\n"}
    - {path: /opt/drained, mode: "0755", content: "#!/bin/sh\n! ls /srv/moving\n"}
`

// offerUpdate installs version 1 of a package, and makes a local archive with version 2 the only source of apt. The update asks for
// a reboot on app-1 only.
const offerUpdate = `mkdir -p /srv/fix/DEBIAN /srv/deb/lists /srv/deb/none
cd /srv/deb
build() {
	printf 'Package: fix\nVersion: %s\nArchitecture: all\nMaintainer: test <test@example.org>\nDescription: test\n' $1 >/srv/fix/DEBIAN/control
	dpkg-deb --build /srv/fix fix.deb
}
build 1
dpkg -i fix.deb
printf '#!/bin/sh\n[ $(hostname -s) != app-1 ] || touch /run/reboot-required\n' >/srv/fix/DEBIAN/postinst
chmod 755 /srv/fix/DEBIAN/postinst
build 2
{ dpkg-deb --field fix.deb; echo "Filename: ./fix.deb"; echo "Size: $(stat -c %s fix.deb)"; echo "SHA256: $(sha256sum fix.deb | cut -d' ' -f1)"; } >Packages
echo 'deb [trusted=yes] file:/srv/deb ./' >sources.list
echo 'Dir::Etc::SourceList "/srv/deb/sources.list"; Dir::Etc::SourceParts "/srv/deb/none"; Dir::State::Lists "/srv/deb/lists";' >/etc/apt/apt.conf.d/99test
touch /run/first-boot`

// TestWorkflows runs the built-in workflows and the Rundeck integration on two machines. changeEnsemble covers zookeeper-restart,
// except with -short.
// Safeguard: Commands for a node and the values of options reach no shell on Rundeck's host.
func TestWorkflows(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.drainQuickly()
	d.pv("secret", "set", "key", "--from-file", d.write("key", "swordfish"))
	d.pv("apply", "-f", d.manifest(operated), "--yes", "--timeout", "10m")
	d.pv("workflow", "install", "support-bundle", "rolling-restart", "renew-secret", "security-updates", "retire-machine")
	for _, test := range []struct {
		name string
		run  func(*dev, *testing.T)
	}{
		{"support-bundle", (*dev).supportBundle},
		{"reviewed plan", (*dev).reviewedPlan},
		{"output", (*dev).liveOutput},
		{"passed on", (*dev).outputIsPassedOn},
		{"rolling-restart", (*dev).rollingRestart},
		{"values", (*dev).valuesStayValues},
		{"holds", (*dev).holds},
		{"processes", (*dev).commandProcesses},
		{"renew-secret", (*dev).renewSecret},
		{"security-updates", (*dev).securityUpdates},
		{"retire-machine", (*dev).retireMachine},
		{"Rundeck", (*dev).rundeck},
	} {
		t.Run(test.name, func(t *testing.T) {
			scoped := *d
			scoped.t = t
			test.run(&scoped, t)
		})
	}
}

// runShows waits until `workflow show` prints a text.
func (d *dev) runShows(run, want string) {
	d.t.Helper()
	d.eventually(run+" shows "+want, 3*time.Minute, func() error {
		out := d.pv("workflow", "show", run)
		if strings.HasPrefix(out, "run "+run+" failed") {
			d.t.Fatal(d.pv("workflow", "logs", run))
		}
		if !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// approveAndFinish returns the log of the run, which must succeed.
func (d *dev) approveAndFinish(run string) string {
	d.t.Helper()
	d.pv("workflow", "approve", run, "--yes")
	return d.pv("workflow", "logs", run, "--follow")
}

// appsPrint checks the words that a script prints on app-1 and on app-2.
func (d *dev) appsPrint(script, first, second string) {
	d.t.Helper()
	for name, want := range map[string]string{"app-1": first, "app-2": second} {
		if got := strings.Join(strings.Fields(d.pv("exec", name, "--", "sh", "-c", script)), " "); got != want {
			d.t.Errorf("%s: %s printed %q, want %q", name, script, got, want)
		}
	}
}

func (d *dev) supportBundle(t *testing.T) {
	d.pv("workflow", "run", "support-bundle", "-p", "pool=app")
	dir := t.TempDir()
	d.pv("workflow", "files", "support-bundle-1", "--into", dir)
	for name, m := range d.bySlot("app") {
		if got := output(t, "tar", "-xOf", filepath.Join(dir, name, "run", "support-bundle.tar.gz"), "./addresses"); !strings.Contains(got, m.Status.Address+"/") {
			t.Errorf("the bundle of %s lacks its address:\n%s", name, got)
		}
	}
}

func (d *dev) rollingRestart(*testing.T) {
	d.pv("exec", "pool/app", "--", "systemd-run", "--unit=counted", "--service-type=oneshot", "--remain-after-exit", "sh", "-c", "echo started >>/run/starts")
	d.pv("workflow", "run", "rolling-restart", "-p", "pool=app", "-p", "service=counted")
	d.appsPrint("cat /run/starts", "started started", "started started")
}

func (d *dev) renewSecret(t *testing.T) {
	d.pv("exec", "pool/app", "--", "sh", "-c", "echo old | tee /srv/valid /srv/used")
	d.pv("secret", "set", "password", "--from-file", d.write("password", "hunter2"))
	d.pv("workflow", "run", "renew-secret", "--detach", "-p", "secret=password", "-p", "servers=app", "-p", "clients=app",
		"-p", "accept=/opt/accept", "-p", "use=/opt/use", "-p", "revoke=/opt/revoke")
	d.runShows("renew-secret-1", "for approval")
	d.appsPrint("cat /srv/valid /srv/used", "old hunter2 hunter2", "old hunter2 hunter2")
	log := d.approveAndFinish("renew-secret-1")
	d.appsPrint("cat /srv/valid", "hunter2", "hunter2")
	if !strings.Contains(log, "approved by admin from 127.0.0.1") {
		t.Errorf("the approval is not on record:\n%s", log)
	}
	if !strings.Contains(log, "[secret password]") || strings.Contains(log+d.fullLog(), "hunter2") {
		t.Errorf("the secret is not redacted:\n%s", log)
	}
}

func (d *dev) securityUpdates(*testing.T) {
	const status = "dpkg-query -W fix; [ -e /run/first-boot ] || echo rebooted"
	d.pv("exec", "pool/app", "--", "sh", "-ec", offerUpdate)
	d.pv("workflow", "run", "security-updates", "--detach", "-p", "pool=app")
	d.runShows("security-updates-1", "for approval")
	d.appsPrint(status, "fix 2 rebooted", "fix 1")
	d.approveAndFinish("security-updates-1")
	d.appsPrint(status, "fix 2 rebooted", "fix 2")
}

func (d *dev) retireMachine(t *testing.T) {
	d.pv("exec", "app-2", "--", "touch", "/srv/data")
	d.pv("workflow", "run", "retire-machine", "--detach", "-p", "machine=app-2", "-p", "drain=/opt/drain", "-p", "drained=/opt/drained")
	d.runShows("retire-machine-1", "check drained")
	// The machine may be removed before it has answered.
	if _, err := d.try("exec", "app-2", "--", "rm", "/srv/moving"); err != nil {
		t.Log(err)
	}
	d.runShows("retire-machine-1", "removed")
	d.waitReady("app", 1)
}
