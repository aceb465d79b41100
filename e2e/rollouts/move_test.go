//go:build machine

package rollouts

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// expectMovedTo checks that a pool has n ready machines in the subnet of provider, which is "local" or "far". Each machine must also
// resolve the last machine's name and new address to each other.
func expectMovedTo(d *harness.Cluster, pool string, n int, provider string) {
	d.T.Helper()
	d.WaitReady(pool, n)
	subnet := map[string]string{"local": string(d.Subnet), "far": string(d.SecondSubnet)}[provider]
	last := d.MachinesBySlot(pool)[fmt.Sprint(pool, "-", n)]
	for _, m := range d.Machines(pool) {
		if !strings.HasPrefix(m.Status.Address, subnet+".") {
			d.T.Fatalf("%s has the address %s, want one of %s", m.Spec.Slot, m.Status.Address, provider)
		}
		got := d.CLI("exec", m.Spec.Slot, "--", "getent", "hosts", last.Spec.Fqdn, last.Status.Address)
		if strings.Count(got, last.Status.Address+" ") != 2 || strings.Count(got, last.Spec.Fqdn) != 2 {
			d.T.Errorf("%s resolves %s and %s to\n%s", m.Spec.Slot, last.Spec.Fqdn, last.Status.Address, got)
		}
	}
}

const plainPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: plain}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
`

// TestMove checks that changing a pool's provider field moves its machines to the other provider and network.
func TestMove(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DrainQuickly()
	d.AddFarProvider()
	d.CLI("apply", "-f", d.WriteManifest(plainPool), "--yes", "--timeout", "5m")
	moved := d.WriteManifest(harness.WithProvider("far", plainPool))
	plan, _ := d.TryCLI("plan", "--full", "-f", moved)
	if !strings.Contains(plan, "in network local through their host") || strings.Contains(plan, "7446") {
		t.Errorf("the plan must name the route between the networks, and not the agent's own port:\n%s", plan)
	}
	began := time.Now()
	d.CLI("apply", "-f", moved, "--yes", "--timeout", "5m")
	t.Logf("the move took %s", time.Since(began).Round(time.Second))
	expectMovedTo(d, "plain", 2, "far")
}
