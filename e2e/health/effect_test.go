//go:build machine

package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const effectPool = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  bake: false
  packages: [cron, logrotate, nginx-light, sudo]
  osPolicy: {unattendedUpgrades: "off"}
  users: [{name: app, limits: {nofile: "2000"}}]
  services:
    - cron
    - nginx
    - {name: app, content: "[Service]\nUser=app\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"}
  files:
    - {path: /etc/cron.d/good, content: "@daily app true\n"}
    - {path: /etc/sudoers.d/good, content: "app ALL=/usr/bin/id\n", mode: "0440"}
    - {path: /etc/logrotate.d/good, content: "/var/log/good.log {\n daily\n}\n"}
    - {path: /etc/apt/apt.conf.d/90good, content: "Acquire::Retries \"3\";\n"}
    - {path: /etc/nginx/conf.d/good.conf, content: "# Nothing yet.\n"}
`

// TestInEffect checks what no resource can see: that one machine differs from its pool, and that a file is written but has no effect.
//
//test:run release
func TestInEffect(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.ApplyAndWait(effectPool)
	d.WaitReady("web", 2)
	t.Run("Differences", func(t *testing.T) { checkDifferences(t, d.ForTest(t)) })
	t.Run("Files", func(t *testing.T) { checkFilesWithoutEffect(t, d.ForTest(t)) })
}

func checkDifferences(t *testing.T, d *harness.Cluster) {
	d.RebootAndCheck(t, "web", "web-1", 2)
	d.CLI(harness.ShellArgs("web-2", `useradd --groups sudo eve
printf '[Socket]\nListenStream=4444\n[Install]\nWantedBy=sockets.target\n' > /etc/systemd/system/stray.socket
printf '[Service]\nExecStart=/bin/cat\n' > /etc/systemd/system/stray.service
systemctl enable --now stray.socket`)...)
	var verified string
	d.Eventually("the reboot has ended, and the machines are compared", time.Minute, func() error {
		if verified, _ = d.TryCLI("verify", "web"); !strings.Contains(verified, "differ") {
			return fmt.Errorf("verify says:\n%s", verified)
		}
		return nil
	})
	// The reboot and the logins must add no difference of their own.
	if n := strings.Count(verified, " on web-1"); n != 3 {
		t.Errorf("%d differences, want 3:\n%s", n, verified)
	}
	for where, output := range map[string]string{"verify": verified, "status": d.CLI("status"), "console": d.SignIn("effect").Get("/pools/web/proofs")} {
		for _, want := range []string{"account eve: missing on web-1", "port 4444/tcp: closed on web-1", "unit stray.socket: neither"} {
			if !strings.Contains(output, want) {
				t.Errorf("%s lacks %q", where, want)
			}
		}
	}
	d.CLI(harness.ShellArgs("web-2", "userdel eve && systemctl disable --now stray.socket")...)
	if out := d.CLI("verify", "web"); strings.Contains(out, "differ") {
		t.Errorf("a difference has stayed:\n%s", out)
	}
}

// withoutEffect continues effectPool. Each entry is written as it says, and does nothing.
const withoutEffect = `    - {path: /etc/sudoers.d/bad, content: "app ALL=NOPASWD: ALL\n", mode: "0440"}
    - {path: /etc/logrotate.d/bad, content: "/var/log/bad.log {\n dayly\n}\n"}
    - {path: /etc/nginx/conf.d/site, content: "gzip_vary on;\n"}
    - {path: /srv/private, directory: true, mode: "0700", owner: root}
    - {path: /srv/private/key, content: key, owner: app}
    - {path: /etc/security/limits.d/web.conf, content: "www-data - nofile 4000\n"}
    - {path: /etc/apt/apt.conf.d/zzz, content: "APT::Periodic::Unattended-Upgrade \"1\";\n"}
  timers: [{name: report, schedule: "@daily", run: "#!/usr/bin/env ruby\nputs 1\n"}]
`

func checkFilesWithoutEffect(t *testing.T, d *harness.Cluster) {
	d.ExpectApplyFails(effectPool + withoutEffect)
	out, _ := d.TryCLI("verify", "web")
	for _, want := range []string{
		"because of web-1.", "syntax error", "unknown option 'dayly'", "does not match *.conf", "may not enter /srv/private",
		"nginx.service does not get the limit", "has no ruby", "apt has APT::Periodic",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("verify lacks %q:\n%s", want, out)
		}
	}
	d.ApplyAndWait(effectPool)
}
