//go:build machine

package rollouts

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const movingPortPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  bake: false
  packages: [nginx-light]
  files:
    - {path: /etc/nginx/conf.d/app.conf, content: "server { listen 8080; root /srv/8080; }\n"}
    - {path: /srv/8080/index.html, content: "page"}
    - {path: /etc/app.conf, content: "8080"}
  services:
    - {name: app, content: "[Service]\nExecStart=/usr/bin/tail -f /etc/app.conf\n"}
    - nginx
  firewall: {rules: [{name: http, ports: ["8080"], from: [any]}]}
  endpoints: [{service: http, port: 8080}]
  checks: [{name: page, http: "http://localhost:8080/"}]
`

// Safeguard: A machine whose service rejects its move to another port serves on the old one, also after a reboot.
//
//test:run release
func TestRejectedPortChangeIsUndone(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DrainQuickly()
	d.ApplyAndWait(movingPortPool)
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	expectOnly := func(port, closed string) {
		t.Helper()
		d.Eventually("only port "+port+" serves", time.Minute, func() error {
			response, err := client.Get("http://" + d.MachinesBySlot("web")["web-1"].Status.Address + ":" + port)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			page, _ := io.ReadAll(response.Body)
			script := "nft list table inet provisionr | grep 'dport " + closed + "'; cat /etc/app.conf"
			machine, err := d.TryCLI("exec", "web-1", "--", "sh", "-c", script)
			records := d.CLI("dns", "records")
			if string(page) != "page" || strings.TrimSpace(machine) != port || !strings.Contains(records, " "+port+" web-1.") {
				return fmt.Errorf("page %q, machine %q (%v), records:\n%s", page, machine, err, records)
			}
			return nil
		})
	}
	moved := strings.ReplaceAll(movingPortPool, "8080", "9090")

	d.ExpectApplyFails(strings.Replace(moved, "root", "rot", 1), "keeps tcp 8080 open", "also taken back: the firewall's ports")
	expectOnly("8080", "9090")
	boot := d.CLI("exec", "web-1", "--", "systemctl", "show", "nginx", "-P", "InvocationID")
	d.CLI("exec", "web-1", "--", "systemd-run", "--on-active=1", "--timer-property=AccuracySec=1s", "systemctl", "reboot")
	d.Eventually("the machine has rebooted", 2*time.Minute, func() error {
		if now, err := d.TryCLI("exec", "web-1", "--", "systemctl", "show", "nginx", "-P", "InvocationID"); err != nil || now == boot {
			return fmt.Errorf("nginx has the run %q: %v", now, err)
		}
		return nil
	})
	expectOnly("8080", "9090")

	d.ApplyAndWait(moved)
	expectOnly("9090", "8080")
}
