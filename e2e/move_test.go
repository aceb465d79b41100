//go:build machine

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// secondPlace adds the provider and the network far, beside local on the first server's host.
func (d *dev) secondPlace() {
	d.t.Helper()
	d.pv("apply", "--yes", "-f", d.manifest(fmt.Sprintf(`apiVersion: provisionr/v1
kind: Provider
metadata: {name: far}
spec: {local: {owner: s1}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: far}
spec: {provider: far, cidr: %s, managed: true}
`, d.second.CIDR())))
}

// at is the manifest of a pool with a provider.
func at(provider, manifest string) string {
	return strings.Replace(manifest, "\nspec:\n", "\nspec:\n  provider: "+provider+"\n", 1)
}

// arrived fails the test unless a pool has n machines, all ready at local or far, and each resolves its last one there in both directions.
func (d *dev) arrived(pool string, n int, provider string) {
	d.t.Helper()
	d.waitReady(pool, n)
	subnet := map[string]string{"local": string(d.subnet), "far": string(d.second)}[provider]
	last := d.bySlot(pool)[fmt.Sprint(pool, "-", n)]
	for _, m := range d.machines(pool) {
		if !strings.HasPrefix(m.Status.Address, subnet+".") {
			d.t.Fatalf("%s has the address %s, want one of %s", m.Spec.Slot, m.Status.Address, provider)
		}
		got := d.pv("exec", m.Spec.Slot, "--", "getent", "hosts", last.Spec.Fqdn, last.Status.Address)
		if strings.Count(got, last.Status.Address+" ") != 2 || strings.Count(got, last.Spec.Fqdn) != 2 {
			d.t.Errorf("%s resolves %s and %s to\n%s", m.Spec.Slot, last.Spec.Fqdn, last.Status.Address, got)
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

// TestMove changes one line, and a pool moves to another provider and network.
func TestMove(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.drainQuickly()
	d.secondPlace()
	d.pv("apply", "-f", d.manifest(plainPool), "--yes", "--timeout", "5m")
	moved := d.manifest(at("far", plainPool))
	plan, _ := d.try("plan", "--full", "-f", moved)
	if !strings.Contains(plan, "in network local through their host") || strings.Contains(plan, "7446") {
		t.Errorf("the plan must name the way, and not the agent's own port:\n%s", plan)
	}
	began := time.Now()
	d.pv("apply", "-f", moved, "--yes", "--timeout", "5m")
	t.Logf("the move took %s", time.Since(began).Round(time.Second))
	d.arrived("plain", 2, "far")
}
