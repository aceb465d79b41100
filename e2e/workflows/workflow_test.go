//go:build machine

package workflows

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// appPoolManifest is a pool with the scripts that the built-in workflows take as parameters. /srv/valid lists the passwords that a
// machine accepts, and /srv/used contains the password that it presents.
const appPoolManifest = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  packageLock: none # The workflow security-updates is for unlocked pools.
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

// TestWorkflows runs the built-in workflows and the Rundeck integration on two machines. TestDemo in e2e/rollouts covers the workflow
// zookeeper-restart, except with -short.
//
// Safeguard: Commands for a node and the values of options reach no shell on Rundeck's host.
func TestWorkflows(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DrainQuickly()
	d.SetSecret("key", "swordfish")
	d.CLI("apply", "-f", d.WriteManifest(appPoolManifest), "--yes", "--timeout", "10m")
	d.CLI("workflow", "install", "support-bundle", "rolling-restart", "renew-secret", "security-updates", "retire-machine")
	for _, test := range []struct {
		name string
		run  func(*testing.T, *harness.Cluster)
	}{
		{"support-bundle", checkSupportBundle},
		{"reviewed plan", checkReviewedPlan},
		{"output", checkLiveOutput},
		{"passed on", checkOutputIsPassedOn},
		{"rolling-restart", checkRollingRestart},
		{"values", checkParametersAreNotInterpreted},
		{"holds", checkHolds},
		{"processes", checkCommandProcesses},
		{"renew-secret", checkRenewSecret},
		{"security-updates", checkSecurityUpdates},
		{"retire-machine", checkRetireMachine},
		{"Rundeck", checkRundeck},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, d.ForTest(t)) })
	}
}

// expectAppsPrint checks the words that a script prints on app-1 and on app-2.
func expectAppsPrint(d *harness.Cluster, script, first, second string) {
	d.T.Helper()
	for name, want := range map[string]string{"app-1": first, "app-2": second} {
		if got := strings.Join(strings.Fields(d.CLI("exec", name, "--", "sh", "-c", script)), " "); got != want {
			d.T.Errorf("%s: %s printed %q, want %q", name, script, got, want)
		}
	}
}

func checkSupportBundle(t *testing.T, d *harness.Cluster) {
	d.CLI("workflow", "run", "support-bundle", "-p", "pool=app")
	dir := t.TempDir()
	d.CLI("workflow", "files", "support-bundle-1", "--into", dir)
	for name, m := range d.MachinesBySlot("app") {
		if got := harness.RunOnHost(t, "tar", "-xOf", filepath.Join(dir, name, "run", "support-bundle.tar.gz"),
			"./addresses"); !strings.Contains(got, m.Status.Address+"/") {
			t.Errorf("the bundle of %s lacks its address:\n%s", name, got)
		}
	}
}

func checkRollingRestart(_ *testing.T, d *harness.Cluster) {
	d.CLI("exec", "pool/app", "--", "systemd-run", "--unit=counted", "--service-type=oneshot",
		"--remain-after-exit", "sh", "-c", "echo started >>/run/starts")
	d.CLI("workflow", "run", "rolling-restart", "-p", "pool=app", "-p", "service=counted")
	expectAppsPrint(d, "cat /run/starts", "started started", "started started")
}

func checkRenewSecret(t *testing.T, d *harness.Cluster) {
	d.CLI("exec", "pool/app", "--", "sh", "-c", "echo old | tee /srv/valid /srv/used")
	d.SetSecret("password", "hunter2")
	d.CLI("workflow", "run", "renew-secret", "--detach", "-p", "secret=password", "-p", "servers=app", "-p", "clients=app",
		"-p", "accept=/opt/accept", "-p", "use=/opt/use", "-p", "revoke=/opt/revoke")
	d.WaitForRunOutput("renew-secret-1", "for approval")
	// Before the approval, both passwords are accepted and the new one is in use. Afterwards, only the new one is accepted.
	expectAppsPrint(d, "cat /srv/valid /srv/used", "old hunter2 hunter2", "old hunter2 hunter2")
	log := d.ApproveAndFinish("renew-secret-1")
	expectAppsPrint(d, "cat /srv/valid", "hunter2", "hunter2")
	if !strings.Contains(log, "approved by admin from 127.0.0.1") {
		t.Errorf("the approval is not on record:\n%s", log)
	}
	if !strings.Contains(log, "[secret password]") || strings.Contains(log+d.FullLog(), "hunter2") {
		t.Errorf("the secret is not redacted:\n%s", log)
	}
}

func checkSecurityUpdates(_ *testing.T, d *harness.Cluster) {
	const status = "dpkg-query -W fix; [ -e /run/first-boot ] || echo rebooted"
	d.CLI("exec", "pool/app", "--", "sh", "-ec", offerUpdate)
	d.CLI("workflow", "run", "security-updates", "--detach", "-p", "pool=app")
	d.WaitForRunOutput("security-updates-1", "for approval")
	// Only the first machine is updated before the approval.
	expectAppsPrint(d, status, "fix 2 rebooted", "fix 1")
	d.ApproveAndFinish("security-updates-1")
	expectAppsPrint(d, status, "fix 2 rebooted", "fix 2")
}

func checkRetireMachine(t *testing.T, d *harness.Cluster) {
	d.CLI("exec", "app-2", "--", "touch", "/srv/data")
	d.CLI("workflow", "run", "retire-machine", "--detach", "-p", "machine=app-2", "-p", "drain=/opt/drain", "-p", "drained=/opt/drained")
	d.WaitForRunOutput("retire-machine-1", "check drained")
	// The machine may be removed before it has answered.
	if _, err := d.TryCLI("exec", "app-2", "--", "rm", "/srv/moving"); err != nil {
		t.Log(err)
	}
	d.WaitForRunOutput("retire-machine-1", "removed")
	d.WaitReady("app", 1)
}
