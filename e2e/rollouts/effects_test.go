//go:build machine

package rollouts

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

const effectsPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  bake: false
  rollout: {healthyFor: 1s}
  packages: [nginx-light, rsyslog]
  files:
    - {path: /etc/nginx/conf.d/app.conf, content: "server { listen 8080; return 200 page1; }\n"}
    - {path: /etc/app.env, mode: "0600", template: "DB={{ secret \"db\" }}\n"}
    - {path: /etc/reader.conf, content: "first\n"}
    - {path: /etc/rsyslog.d/input.conf, content: "module(load=\"imtcp\")\ninput(type=\"imtcp\" port=\"5514\")\n"}
  commands: [{name: build, run: "echo v1 | cat >/opt/built", creates: /opt/built}]
  timers: [{name: tidy, schedule: "@daily", run: "true"}]
  services:
    - {name: nginx, reloadOn: [/etc/nginx/conf.d], validate: nginx -t}
    - rsyslog
    - name: app
      reloadOn: [/etc/reader.conf]
      content: |
        [Service]
        EnvironmentFile=/etc/app.env
        StandardOutput=syslog
        ExecStart=/bin/bash -c 'echo "using $$DB"; trap "read line </etc/reader.conf" HUP; while :; do sleep 0.2; done'
        ExecReload=/bin/kill -HUP $MAINPID
`

// TestChangesTakeEffect makes changes that a machine can accept without acting on them. Each must take effect or halt its rollout.
//
//test:run release
func TestChangesTakeEffect(t *testing.T) {
	d, pool := harness.StartCluster(t), effectsPool
	d.DrainQuickly()
	d.SetSecret("db", "first-password")
	d.ApplyAndWait(pool)
	step := func(name string, f func(t *testing.T, d *harness.Cluster)) {
		t.Run(name, func(t *testing.T) { f(t, d.ForTest(t)) })
	}
	on := func(d *harness.Cluster, script string) string { return d.CLI(harness.ShellArgs("web-1", script)...) }
	const runs = "systemctl show -P InvocationID nginx app"
	const page = `exec 3<>/dev/tcp/127.0.0.1/8080; printf 'GET / HTTP/1.0\r\n\r\n' >&3; tail -n 1 <&3`

	step("a reload that shows signs restarts nothing", func(t *testing.T, d *harness.Cluster) {
		before := on(d, runs)
		pool = strings.NewReplacer("page1", "page2", `first\n`, `second\n`).Replace(pool)
		if _, plan := d.CLIExitCode("plan", "-f", d.WriteManifest(pool)); !strings.Contains(plan, "unless the reload is seen to take effect") {
			t.Errorf("the plan names no restart:\n%s", plan)
		}
		d.ApplyAndWait(pool)
		if got := on(d, page); got != "page2" || on(d, runs) != before {
			t.Errorf("serves %q, or was restarted:\n%s", got, d.CLI("events"))
		}
	})
	step("a reload without effect ends in a rollback", func(t *testing.T, d *harness.Cluster) {
		d.ExpectApplyFails(strings.Replace(pool, "listen 8080; return 200 page2", "listen 8080; listen 22; return 200 page3", 1), "halted", "bind")
		if got := on(d, page); got != "page2" {
			t.Errorf("serves %q", got)
		}
		d.ApplyAndWait(pool)
	})
	step("a daemon that runs without one of its files halts the change", func(t *testing.T, d *harness.Cluster) {
		d.ExpectApplyFails(strings.ReplaceAll(pool, "imtcp", "imrelp"), "halted", "cannot use its files", "imrelp")
		on(d, "systemctl is-active rsyslog")
		d.ApplyAndWait(pool)
	})
	step("a line that systemd ignores is refused", func(t *testing.T, d *harness.Cluster) {
		before := on(d, runs)
		d.ExpectApplyFails(strings.Replace(pool, "StandardOutput=syslog", "MemoryMax=64MB", 1), "halted", "`MemoryMax=64MB`: Invalid memory limit")
		if on(d, runs) != before {
			t.Error("a service was restarted")
		}
		d.ApplyAndWait(pool)
	})
	step("an edited command is refused until it may run", func(t *testing.T, d *harness.Cluster) {
		pool = strings.Replace(pool, "echo v1", "echo v2", 1)
		d.ExpectApplyFails(pool, "halted", "edited after it ran")
		pool = strings.Replace(pool, "creates:", "onEdit: run, creates:", 1)
		d.ApplyAndWait(pool)
		if got := on(d, "cat /opt/built"); got != "v2\n" {
			t.Errorf("built %q", got)
		}
	})
	step("an earlier secret stays masked", func(t *testing.T, d *harness.Cluster) {
		d.SetSecret("db", "second-password")
		d.CLI("rollout", "status", "web", "--wait")
		on(d, "! grep -r first-password /var/lib/provisionr-agent/secrets /var/lib/provisionr-agent/earlier-secrets.json")
		if log := d.CLI("logs", "web-1", "app"); strings.Contains(log, "-password") || !strings.Contains(log, "using [secret db]") {
			t.Errorf("the log is:\n%s", log)
		}
	})
	step("an ignored line that is in place already fails only the proof", func(t *testing.T, d *harness.Cluster) {
		on(d, `cd /etc/systemd/system; mkdir idle.service.d; printf '[Unit]\nUser=app\n' >idle.service.d/a.conf`)
		const dropIn = `    - {path: /etc/systemd/system/idle.service.d/a.conf, content: "[Unit]\nUser=app\n"}` + "\n"
		d.CLI("apply", "-f", d.WriteManifest(strings.Replace(pool, "  files:\n", "  files:\n"+dropIn, 1)), "--yes", "--no-wait")
		d.WaitForOutput("it stays in the shared names", "get", "machines")
		if code, out := d.CLIExitCode("verify", "web"); code != 1 || !strings.Contains(out, "found:    systemd ignores 1 line") {
			t.Errorf("verify exits with %d:\n%s", code, out)
		}
	})
}
