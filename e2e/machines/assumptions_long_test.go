//go:build machine

package machines

//test:run long

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/labtest"
)

// TestAssumptionsOnAdoptedMachines runs the tests of TestAssumptions on machines that the cluster did not launch.
func TestAssumptionsOnAdoptedMachines(t *testing.T) {
	t.Parallel()
	network := harness.PrepareUnmanagedMachine(t, "t-assumed", "")
	d := harness.StartCluster(t, "--no-local", "--network-host", "rack="+network.Subnet.Gateway())
	providerAndNetwork := harness.StaticPoolManifest[:strings.LastIndex(harness.StaticPoolManifest, "---")]
	d.CLI("apply", "-f", d.WriteManifest(network.Subnet.Fill(providerAndNetwork)), "--yes")
	testAssumptionsOn(t, d, machineSource{
		gateway:    network.Subnet.Gateway(),
		timeServer: labtest.Address(network.Subnet),
		placement:  "  provider: metal\n  network: rack\n",
		populate:   func(pool string, size int) { network.AdoptNewMachines(t, d, pool, size, "") },
	})
}
