//go:build machine

package recipes

//test:run long

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// endpointPoolFormat is a pool that publishes port 8181 in DNS. Its argument is the port on which nginx listens over IPv4. The health
// check passes with any value, because it connects over IPv6. Nothing listens on the two other endpoints.
const endpointPoolFormat = `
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

// TestPublishedPort checks that a machine fails its proof if a published port is open only over IPv6. A new machine then stays out of
// DNS, and a rollout to an existing machine halts.
func TestPublishedPort(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	const cause = "open only on [::]:8181 for IPv6 (nginx)"
	right, wrong := fmt.Sprintf(endpointPoolFormat, 8181), fmt.Sprintf(endpointPoolFormat, 8182)
	isInDNS := func() bool { return strings.Contains(d.CLI("dns", "records"), "_http._tcp.web") }
	applyCorrectPort := func() {
		t.Helper()
		d.CLI("apply", "-f", d.WriteManifest(right), "--yes", "--timeout", "3m")
		t.Log(d.CLI("verify", "web"))
		if !isInDNS() || !harness.AcceptsTCP(d.MachinesBySlot("web")["web-1"], "8181") {
			t.Fatal("the corrected machine does not serve")
		}
	}

	d.CLI("apply", "-f", d.WriteManifest(wrong), "--yes", "--no-wait")
	d.Eventually("the new machine says what listens where", 5*time.Minute, func() error {
		if _, out := d.CLIExitCode("get", "machine", "web-1", "-o", "json"); !strings.Contains(out, cause) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	if code, out := d.CLIExitCode("verify", "web"); code == 0 || !strings.Contains(out, "listen on 0.0.0.0:8181") || isInDNS() {
		t.Fatalf("the new machine is published, or verify does not say what to change:\n%s", out)
	}
	applyCorrectPort()

	d.ExpectApplyFails(wrong, "halted", cause)
	t.Log(d.CLIExitCode("verify", "web"))
	applyCorrectPort()
}
