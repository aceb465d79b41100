//go:build machine && long

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// publishing is a pool whose check passes over IPv6, whatever the verb makes its IPv4 port. Nothing listens on two of its endpoints.
const publishing = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [nginx-light]
  services: [{name: nginx, restartOn: [/etc/nginx/conf.d]}]
  files: [{path: /etc/nginx/conf.d/a.conf, content: "server { listen %d; listen [::]:8181; return 200 hi; }\n"}]
  firewall: {rules: [{name: http, ports: ["8181"], from: [any]}]}
  endpoints: [{service: http, port: 8181}, {service: leader, port: 2888}, {service: gossip, protocol: udp, port: 7946}]
  checks: [{name: up, http: "http://localhost:8181/"}]
`

func TestPublishedPort(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	const cause = "open only on [::]:8181 for IPv6 (nginx)"
	right, wrong := fmt.Sprintf(publishing, 8181), fmt.Sprintf(publishing, 8182)
	inNames := func() bool { return strings.Contains(d.pv("dns", "records"), "_http._tcp.web") }
	correct := func() {
		t.Helper()
		d.pv("apply", "-f", d.manifest(right), "--yes", "--timeout", "3m")
		t.Log(d.pv("verify", "web"))
		if !inNames() || !accepts(d.bySlot("web")["web-1"], "8181") {
			t.Fatal("the corrected machine does not serve")
		}
	}

	d.pv("apply", "-f", d.manifest(wrong), "--yes", "--no-wait")
	d.eventually("the new machine says what listens where", 5*time.Minute, func() error {
		if _, out := d.code("get", "machine", "web-1", "-o", "json"); !strings.Contains(out, cause) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	if code, out := d.code("verify", "web"); code == 0 || !strings.Contains(out, "listen on 0.0.0.0:8181") || inNames() {
		t.Fatalf("the new machine is published, or verify does not say what to change:\n%s", out)
	}
	correct()

	d.applyFails(wrong, "halted", cause)
	t.Log(d.code("verify", "web"))
	correct()
}
