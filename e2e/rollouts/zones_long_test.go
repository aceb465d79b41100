//go:build machine

package rollouts

//test:run long

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// lookupPoolFormat is a pool whose machine continuously resolves a name, and records each lookup that fails or takes over two seconds.
// It also lists two template units without an instance, of which only one exists. Its argument is a further field of the spec.
const lookupPoolFormat = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  files:
    - path: /usr/local/bin/look-up
      mode: "0755"
      content: |
        #!/bin/sh
        while sleep 0.02; do timeout 2 getent hosts web-1.provisionr.internal >/dev/null && echo ok || echo stalled; done >>/run/look-ups
  services:
    - {name: look-up, content: "[Service]\nExecStart=/usr/local/bin/look-up\n"}
    - {name: "getty@"}
    - {name: "worker@", state: stopped}
  %s
`

const unrelatedObjects = `
apiVersion: provisionr/v1
kind: Network
metadata: {name: spare}
spec: {cidr: SUBNET.0/24, provider: local, managed: true}
---
apiVersion: provisionr/v1
kind: Vpn
metadata: {name: spare}
spec: {cidr: 10.236.3.0/24}
---
apiVersion: provisionr/v1
kind: Zone
metadata: {name: spare}
spec: {domain: spare.example, records: [{name: www, addresses: [192.0.2.7]}]}
`

const poolInSpareZone = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec: {size: 1, zone: spare, os: {distribution: debian, release: "12"}}
`

// TestUnrelatedObjectsRestartNothing checks that adding networks, VPNs, zones and pools that a pool does not use neither restarts its
// services nor interrupts its DNS lookups.
func TestUnrelatedObjectsRestartNothing(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "--yes", "-f", d.WriteManifest(fmt.Sprintf(lookupPoolFormat, "")))
	on := func(script string) string { return strings.TrimSpace(d.CLI("exec", "web-1", "--", "sh", "-c", script)) }
	const invocations = "systemctl show --value -p InvocationID systemd-resolved systemd-networkd chrony ssh look-up provisionr-agent"
	before := on(invocations)
	octets := strings.Split(string(d.SecondSubnet), ".")
	reverse := octets[2] + "." + octets[1] + "." + octets[0]
	awaitZones := func(n string) {
		d.Eventually("the machine knows "+n+" further zones", time.Minute, func() error {
			if got := on(`grep -c 'spare\|` + reverse + `' /etc/systemd/resolved.conf.d/provisionr.conf || true`); got != n {
				return fmt.Errorf("it knows %s", got)
			}
			return nil
		})
	}
	on(": >/run/look-ups")

	d.CLI("apply", "--yes", "-f", d.WriteManifest(d.SecondSubnet.Fill(unrelatedObjects)))
	awaitZones("2")
	if got := on("getent hosts www.spare.example"); !strings.HasPrefix(got, "192.0.2.7") {
		t.Errorf("www.spare.example resolves to %q, want 192.0.2.7", got)
	}
	d.CLI("delete", "network", "spare", "--yes")
	awaitZones("1")
	d.CLI("apply", "--yes", "-f", d.WriteManifest(poolInSpareZone))

	if after := on(invocations); after != before {
		t.Errorf("a service was restarted; %s:\n%s\nwas\n%s", invocations, after, before)
	}
	if got := on("sort -u /run/look-ups"); got != "ok" {
		t.Errorf("the look-ups were %q, want only ok", got)
	}

	// Once the pool uses the zone, systemd-resolved must restart to get a routing domain for it, and the plan announces that.
	using := d.WriteManifest(fmt.Sprintf(lookupPoolFormat, `firewall: {rules: [{name: db, ports: ["80"], from: ["pool:db"]}]}`))
	if out := d.CLI("apply", "--yes", "-f", using); !strings.Contains(out, "restart systemd-resolved.service") {
		t.Errorf("apply does not announce the restart:\n%s", out)
	}
	if got := on("resolvectl domain"); !strings.Contains(got, "~spare.example") {
		t.Errorf("the routing domains lack ~spare.example:\n%s", got)
	}
	d.CLI("verify", "web")
}
