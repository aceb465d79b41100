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

const checked = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  osPolicy: {unattendedUpgrades: all}
  checks:
    - {name: ssh, tcp: 22}
    - {name: whole, command: [test, "!", -e, /run/broken]}
    - {name: leader, on: one, command: [grep, -x, app-1, /run/leader], expect: app-1}
`

// upgradable makes an archive of one package on a machine, installs its first version, and offers a second one. Its installation
// takes a while, and is written down.
const upgradable = `set -e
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

// TestChecks has a pool say what healthy means, and its machines upgrade by themselves, one after the other.
func TestChecks(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(checked), "--yes", "--no-wait")
	status := func(what, state, message string) {
		t.Helper()
		d.Eventually(what, 5*time.Minute, func() error {
			if out := d.CLI("get", "pool", "app", "-o", "json"); !strings.Contains(out, state) || !strings.Contains(out, message) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
	status("the pool lacks a leader", `"degraded"`, "check leader holds on 0 machines, wanted exactly one")
	d.CLI("exec", "app-1", "--", "sh", "-c", "echo app-1 >/run/leader")
	d.WaitReady("app", 2)

	t.Run("a machine that is not healthy", func(t *testing.T) {
		d.CLI("exec", "app-2", "--", "touch", "/run/broken")
		status("the machine is at fault", `"degraded"`, "check.whole: expected test succeeds, found exit 1")
		d.CLI("exec", "app-2", "--", "rm", "/run/broken")
		d.WaitReady("app", 2)
	})
	t.Run("keys that expire", func(t *testing.T) { checkExpiryWarnings(t, d) })
	t.Run("a change brings a service and its check", func(t *testing.T) {
		d.CLI("apply", "-f", d.WriteManifest(checked+`    - {name: extra, command: [systemctl, is-active, extra]}
  services:
    - {name: extra, content: "[Service]\nExecStart=/usr/bin/sleep infinity\n"}
`), "--yes", "--timeout", "5m")
	})
	t.Run("upgrades take turns", func(t *testing.T) {
		names := []string{"app-1", "app-2"}
		for _, name := range names {
			d.CLI("exec", name, "--", "sh", "-c", upgradable)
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
		// Begin and end of each machine, in order of time, lie beside each other.
		sorted := slices.Sorted(slices.Values(times))
		if at := slices.Index(sorted, times[0]); sorted[at+1] != times[1] || at == 1 {
			t.Errorf("they upgraded at the same time: %v", times)
		}
	})
}
