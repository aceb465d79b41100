//go:build machine && long

package rollouts

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// lookingUp is a pool whose machines look a name up all the time, and record each look-up that fails or takes over two seconds. It also
// lists bare template units, one that exists and one that does not. Its verb is further fields.
const lookingUp = `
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

func TestUnrelatedObjectsRestartNothing(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "--yes", "-f", d.WriteManifest(fmt.Sprintf(lookingUp, "")))
	on := func(script string) string { return strings.TrimSpace(d.CLI("exec", "web-1", "--", "sh", "-c", script)) }
	const invocations = "systemctl show --value -p InvocationID systemd-resolved systemd-networkd chrony ssh look-up provisionr-agent"
	before := on(invocations)
	bytes := strings.Split(string(d.SecondSubnet), ".")
	reverse := bytes[2] + "." + bytes[1] + "." + bytes[0]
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
		t.Errorf("the new zone's name is %q", got)
	}
	d.CLI("delete", "network", "spare", "--yes")
	awaitZones("1")
	d.CLI("apply", "--yes", "-f", d.WriteManifest(poolInSpareZone))

	if after := on(invocations); after != before {
		t.Errorf("%s:\n%s\nwas\n%s", invocations, after, before)
	}
	if got := on("sort -u /run/look-ups"); got != "ok" {
		t.Errorf("the look-ups were %q", got)
	}

	// Once the pool uses the zone, the plan announces the restart that routes it.
	using := d.WriteManifest(fmt.Sprintf(lookingUp, `firewall: {rules: [{name: db, ports: ["80"], from: ["pool:db"]}]}`))
	if out := d.CLI("apply", "--yes", "-f", using); !strings.Contains(out, "restart systemd-resolved.service") {
		t.Errorf("apply printed\n%s", out)
	}
	if got := on("resolvectl domain"); !strings.Contains(got, "~spare.example") {
		t.Errorf("the routes are\n%s", got)
	}
	d.CLI("verify", "web")
}
