//go:build machine

package rollouts

//test:run long

import (
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const pathsPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: paths}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [nginx-light, rsync]
  users: [{name: app, system: true, home: /var/lib/app}]
  certificates: [{path: /etc/app/tls}]
  files:
    - {path: /etc/apt/preferences.d/rsync, content: "Package: rsync\nPin: version 3.2.*\nPin-Priority: 1001\n"}
    - {path: /etc/nginx/sites-available/shop, content: "server { listen 8080; return 200 shop; }\n"}
    - {path: /etc/nginx/sites-enabled/shop, link: /etc/nginx/sites-available/shop}
    - {path: /etc/nginx/sites-enabled/default, absent: true}
    - {path: /etc/app/env, content: "A=1\n"}
  commands: [{name: store, run: "cp /etc/app/tls/cert.pem /etc/store", creates: /etc/store, runOn: [/etc/app/tls]}]
  services:
    - {name: nginx, restartOn: [/etc/nginx], reloadOn: [/etc/app/tls], validate: nginx -t}
    - {name: app, content: "[Service]\nUser=app\nEnvironmentFile=/etc/app/env\nExecStart=/bin/sleep infinity\n"}
`

// TestChangesReachRunningProcesses checks that indirect changes, such as a removed link or a user's new home, restart the affected
// service or rerun the affected command, and that the plan announces this.
func TestChangesReachRunningProcesses(t *testing.T) {
	d, pool := harness.StartCluster(t), pathsPool
	d.CLI("apply", "-f", d.WriteManifest(pool), "--yes")
	d.WaitReady("paths", 1)
	awaitScriptPasses := func(script string) {
		t.Helper()
		d.Eventually(script, time.Minute, func() error {
			_, err := d.TryCLI("exec", "paths-1", "--", "sh", "-c", "app=/proc/$(systemctl show -P MainPID app); "+script)
			return err
		})
	}
	awaitScriptPasses("test /etc/apt/preferences.d/rsync -ot /var/lib/dpkg/info/rsync.list && ss -ltn | grep :8080")
	// Each case replaces from with to in the manifest. The plan must contain planned, and script must then succeed on the machine.
	for _, c := range []struct{ from, to, planned, script string }{
		{"- {path: /etc/nginx/sites-enabled/shop", "#", "restart nginx.service", "! ss -ltn | grep :8080"},
		{"/var/lib/app", "/srv/app", "restart app.service", "runuser -u app -- grep HOME=/srv/app $app/environ"},
		{"system: true", "system: true, groups: [adm]", "restart app.service", "grep -P 'Groups:\t4 ' $app/status"},
		{"tls}", "tls, lifetime: 48h}", "run command store", "test /etc/store -nt /srv/app && cmp /etc/store /etc/app/tls/cert.pem"},
		{"A=1", "A=2", "restart app.service", "runuser -u app -- grep A=2 $app/environ"},
	} {
		pool = strings.Replace(pool, c.from, c.to, 1)
		if _, plan := d.CLIExitCode("plan", "-f", d.WriteManifest(pool)); !strings.Contains(plan, c.planned) {
			t.Errorf("the plan for %s lacks %q:\n%s", c.to, c.planned, plan)
		}
		d.CLI("apply", "-f", d.WriteManifest(pool), "--yes")
		awaitScriptPasses(c.script)
	}
}
