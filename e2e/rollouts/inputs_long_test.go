//go:build machine

package rollouts

//test:run release

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// inputsPool lists no file of any service. It does not even list dnsmasq, which its package starts.
const inputsPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: inputs}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [nginx-light, dnsmasq, curl]
  files:
    - {path: /etc/nginx/conf.d/app.conf, content: "server { listen 8080; return 200 page1; }\n"}
    - {path: /etc/dnsmasq.d/pool.conf, content: "port=5301\n"}
    - {path: /etc/nobody.conf, content: unread1}
    - {path: /var/www/html/index.html, content: content1}
    - {path: /srv/environment, mode: "0600", template: "DB={{ secret \"db\" }}\n"}
    - {path: /usr/local/bin/supervisor, mode: "0755", content: "#!/bin/sh\ncp -n /bin/sleep /usr/sbin/child\nchild infinity &\nexec sleep infinity\n"}
  services:
    - nginx
    - {name: app, content: "[Service]\nEnvironmentFile=/srv/environment\nExecStart=supervisor\n[Install]\nWantedBy=multi-user.target\n"}
`

// TestServicesRunWithTheirPresentInputs changes what services read, in ways that their entries in the manifest say nothing about.
func TestServicesRunWithTheirPresentInputs(t *testing.T) {
	d, pool := harness.StartCluster(t), inputsPool
	d.DrainQuickly()
	d.DisableBaking()
	d.SetSecret("db", "first-password")
	d.ApplyAndWait(pool)
	on := func(script string) string { t.Helper(); return d.CLI("exec", "inputs-1", "--", "sh", "-ec", script) }
	await := func(script string) {
		t.Helper()
		d.Eventually(script, 2*time.Minute, func() error {
			_, err := d.TryCLI("exec", "inputs-1", "--", "sh", "-ec", script)
			return err
		})
	}
	change := func(planned []string, replacements ...string) {
		t.Helper()
		pool = strings.NewReplacer(replacements...).Replace(pool)
		_, plan := d.CLIExitCode("plan", "-f", d.WriteManifest(pool))
		for _, want := range planned {
			if !strings.Contains(strings.Join(strings.Fields(plan), " "), want) {
				t.Errorf("the plan lacks %q:\n%s", want, plan)
			}
		}
		d.ApplyAndWait(pool)
	}
	const page, runs = "curl -s --noproxy '*' localhost:8080 | grep ", "systemctl show -P InvocationID nginx dnsmasq app"

	t.Log("content, and a file without a reader, restart nothing")
	before := on(runs)
	change([]string{"No service is known to read /etc/nobody.conf"}, "content1", "content2", "unread1", "unread2")
	if after := on(runs); after != before {
		t.Errorf("the services' runs were %s, and are %s", before, after)
	}

	t.Log("the configuration of packages")
	change([]string{"restart nginx.service", "restart dnsmasq.service"}, "page1", "page2", "5301", "5302")
	on(page + "page2; ss -lnu | grep :5302")

	t.Log("a rotated secret")
	d.SetSecret("db", "second-password")
	await("grep -qz DB=second-password /proc/$(systemctl show -P MainPID app)/environ")
	d.WaitProven("inputs")

	t.Log("an edit that is loaded and undone, and a child's program that is replaced, while the agent is stopped")
	on(`systemd-run --on-active=1 --timer-property=AccuracySec=1ms sh -c 'systemctl stop provisionr-agent; f=/etc/nginx/conf.d/app.conf
		sed -i s/page2/debug/ $f; systemctl restart nginx; sleep 1; sed -i s/debug/page2/ $f
		install /bin/sleep /usr/sbin/child; touch /run/undone; systemctl start provisionr-agent'`)
	await("test -e /run/undone; " + page + "page2; test /proc/$(pgrep -x child)/exe -ef /usr/sbin/child")
	d.WaitProven("inputs")

	t.Log("broken files are taken back, and nginx is not even stopped")
	before = on("systemctl show -P InvocationID nginx")
	d.ExpectApplyFails(strings.Replace(pool, "return 200", "retrun 200", 1), "halted", "retrun")
	on(fmt.Sprintf(page+"page2; nginx -t; test $(systemctl show -P InvocationID nginx) = %s", before))
	d.ExpectApplyFails(strings.Replace(pool, "port=5302", "prot=5302", 1), "halted", "dnsmasq")
	await("ss -lnu | grep :5302")
	d.ApplyAndWait(pool)

	t.Log("a reboot causes no further restart")
	changes := d.CountEvents("inputs-1", "service/")
	d.RebootAndCheck(t, "inputs", "inputs-1", 1)
	on(page + "page2")
	d.WaitProven("inputs")
	if d.CountEvents("inputs-1", "service/") != changes {
		t.Errorf("the agent has changed a service after the reboot:\n%s", strings.Join(d.MachineEvents("inputs-1"), "\n"))
	}
}
