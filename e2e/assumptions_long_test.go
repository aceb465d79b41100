//go:build machine && long

package e2e

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/labtest"
)

// TestAssumptionsOnAdoptedMachines runs the tests of TestAssumptions on machines that the cluster did not launch.
func TestAssumptionsOnAdoptedMachines(t *testing.T) {
	t.Parallel()
	network := prepareBare(t, "t-assumed", "")
	d := startDev(t, "--no-local", "--network-host", "rack="+network.subnet.Gateway())
	providerAndNetwork := metal[:strings.LastIndex(metal, "---")]
	d.pv("apply", "-f", d.manifest(network.subnet.Fill(providerAndNetwork)), "--yes")
	d.assumptionsOn(t, machineSource{
		gateway:    network.subnet.Gateway(),
		timeServer: labtest.Address(network.subnet),
		placement:  "  provider: metal\n  network: rack\n",
		fill:       func(pool string, size int) { network.adoptNewMachines(t, d, pool, size, "") },
	})
}
