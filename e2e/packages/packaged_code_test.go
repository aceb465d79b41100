//go:build machine

package packages

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const packagedCodePool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  bake: false
  repositories: [%s]
  packages: [app, {name: libapp, version: %q}]
  services:
    - app
    - {name: bystander, content: "[Service]\nExecStart=/usr/bin/perl -e sleep\n[Install]\nWantedBy=multi-user.target\n"}
`

// TestPackagedCodeIsWhatRuns upgrades the library of a Perl daemon, and then edits the daemon's program while the repository is
// offline. The agent must restore the program. In both cases it must restart the daemon exactly once, and not restart an unrelated Perl
// service.
func TestPackagedCodeIsWhatRuns(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	r := serveAptRepo(t, d.Subnet.Gateway()+":80")
	r.publish(r.app("1.0", "libapp"), r.libapp("1.0"), r.libapp("2.0"))
	sh := func(script string) string {
		return strings.TrimSpace(d.CLI("exec", "web-1", "--", "sh", "-ec", script))
	}
	expectOneRestart := func(after string) {
		t.Helper()
		const started = `journalctl --sync; journalctl -o cat --cursor-file=/run/cursor _PID=1 | grep -oE '^Started (app|bystander)' || true`
		d.WaitReady("web", 1)
		d.WaitProven("web")
		if answer, starts := appAnswer(d, "web-1"), sh(started); answer != "app 1.0 lib 2.0" || starts != "Started app" {
			t.Errorf("after %s, app answers %q, and systemd says %q; want lib 2.0 and one start of app", after, answer, starts)
		}
	}
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(packagedCodePool, r.entry(), "1.0")), "--yes")
	sh("journalctl --sync; journalctl -n1 --cursor-file=/run/cursor _PID=1")

	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(packagedCodePool, r.entry(), "2.0")), "--yes")
	expectOneRestart("the upgrade")

	r.switchOff()
	sh("echo '# edited' >>/usr/bin/app")
	d.Eventually("the program is restored", 3*time.Minute, func() error {
		if changed := sh("dpkg --verify app 2>&1"); changed != "" || d.CountEvents("web-1", "reinstall/packages") == 0 {
			return fmt.Errorf("no repair is reported, or dpkg finds %q", changed)
		}
		return nil
	})
	expectOneRestart("the repair")
}
