//go:build machine

package machines

//test:run long

import (
	"os"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestProviderCheckWithKeptDisk runs `provider check --launch` on the qemu provider, where it also tests a kept disk. That takes three
// boots.
func TestProviderCheckWithKeptDisk(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	applyQemu(d)
	runProviderCheck(d, "vms", "kept disk", "reboot", "nothing left")
}

// applyQemu creates a qemu provider and its network, both named "vms".
func applyQemu(d *harness.Cluster) {
	infra, _, _ := strings.Cut(harness.QemuPoolManifest, "---\napiVersion: provisionr/v1\nkind: Pool")
	d.CLI("apply", "-f", d.WriteManifest(d.SecondSubnet.Fill(infra)), "--yes")
}

// TestEverywhere checks that testdata/everywhere.yaml is proven on the providers local and qemu. e2e/clouds launches the same pool on
// the cloud providers.
func TestEverywhere(t *testing.T) {
	t.Parallel()
	pool, err := os.ReadFile("testdata/everywhere.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, provider := range []string{"local", "vms"} {
		t.Run(provider, func(t *testing.T) {
			d := harness.StartCluster(t)
			if provider == "vms" {
				applyQemu(d)
			}
			d.CLI("apply", "-f", d.WriteManifest(strings.NewReplacer("PROVIDER", provider, "NETWORK", provider).Replace(string(pool))),
				"--yes", "--timeout", "20m")
			d.CLI("verify", "everywhere")
		})
	}
}
