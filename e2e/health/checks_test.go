//go:build machine

package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const checkedPoolManifest = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  osPolicy: {unattendedUpgrades: all}
  packageLock: none # Only the machines of an unlocked pool upgrade themselves.
  checks:
    - {name: ssh, tcp: 22}
    - {name: whole, command: [test, "!", -e, /run/broken]}
    - {name: leader, on: one, command: [grep, -x, app-1, /run/leader], expect: app-1}
`

// offerUpgradeScript installs version 1 of a dummy package, offers version 2 in a local apt repository, and makes an unattended upgrade
// due. The installation takes five seconds, and writes its start and end times to /var/log/turns.
const offerUpgradeScript = `set -e
mkdir -p /srv/archive/DEBIAN /srv/deb
build() {
	printf 'Package: turns\nVersion: %s\nArchitecture: all\nMaintainer: test <test@example.org>\nDescription: of a test\n' $1 >/srv/archive/DEBIAN/control
	printf '#!/bin/sh\ndate +%%s.%%N >>/var/log/turns\nsleep 5\ndate +%%s.%%N >>/var/log/turns\n' >/srv/archive/DEBIAN/postinst
	chmod 755 /srv/archive/DEBIAN/postinst
	dpkg-deb --build /srv/archive /srv/deb/turns_$1_all.deb
}
build 1
dpkg -i /srv/deb/turns_1_all.deb
rm /var/log/turns
build 2
cd /srv/deb
f=turns_2_all.deb
{ dpkg-deb --field $f; echo "Filename: ./$f"; echo "Size: $(stat -c %s $f)"; echo "SHA256: $(sha256sum $f | cut -d' ' -f1)"; } >Packages
echo 'deb [trusted=yes] file:/srv/deb ./' >/etc/apt/sources.list.d/turns.list
apt-get update
touch -d '2 hours ago' /etc/apt/apt.conf.d/52provisionr-unattended-upgrades
rm -f /var/lib/provisionr-agent/upgrades`

// TestChecks checks that the health checks in a manifest determine the pool's status, and that unattended upgrades run on one machine
// at a time.
func TestChecks(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(checkedPoolManifest), "--yes", "--no-wait")
	awaitPoolStatus := func(what, state, message string) {
		t.Helper()
		d.Eventually(what, 5*time.Minute, func() error {
			if out := d.CLI("get", "pool", "app", "-o", "json"); !strings.Contains(out, state) || !strings.Contains(out, message) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
	awaitPoolStatus("the pool lacks a leader", `"degraded"`, "check leader holds on 0 machines, wanted exactly one")
	d.CLI("exec", "app-1", "--", "sh", "-c", "echo app-1 >/run/leader")
	d.WaitReady("app", 2)

	t.Run("a machine that is not healthy", func(t *testing.T) {
		d.CLI("exec", "app-2", "--", "touch", "/run/broken")
		awaitPoolStatus("the machine is at fault", `"degraded"`, "check.whole: expected test succeeds, found exit 1")
		d.CLI("exec", "app-2", "--", "rm", "/run/broken")
		d.WaitReady("app", 2)
	})
	t.Run("keys that expire", func(t *testing.T) { checkExpiryWarnings(t, d) })
	t.Run("a change brings a service and its check", func(t *testing.T) {
		d.CLI("apply", "-f", d.WriteManifest(checkedPoolManifest+`    - {name: extra, command: [systemctl, is-active, extra]}
  services:
    - {name: extra, content: "[Service]\nExecStart=/usr/bin/sleep infinity\n"}
`), "--yes", "--timeout", "5m")
	})
	t.Run("upgrades take turns", func(t *testing.T) {
		names := []string{"app-1", "app-2"}
		for _, name := range names {
			d.CLI("exec", name, "--", "sh", "-c", offerUpgradeScript)
		}
		var times []string
		for _, name := range names {
			d.Eventually(name+" has upgraded by itself", 15*time.Minute, func() error {
				out, err := d.TryCLI("exec", name, "--", "cat", "/var/log/turns")
				if lines := strings.Fields(out); err != nil || len(lines) != 2 {
					return fmt.Errorf("%q %w", out, err)
				}
				times = append(times, strings.Fields(out)...)
				return nil
			})
		}
		// times has app-1's start and end, then app-2's. The upgrades did not overlap if app-1's times sort as the first or the last
		// pair.
		sorted := slices.Sorted(slices.Values(times))
		if at := slices.Index(sorted, times[0]); sorted[at+1] != times[1] || at == 1 {
			t.Errorf("the machines upgraded at the same time: %v", times)
		}
	})
}
