//go:build machine && long

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/e2e/support/labtest"
)

// servingDatabase has cloud-init set up the server that the page on adoption starts from: PostgreSQL, open to its network.
const servingDatabase = `runcmd:
  - apt-get -qq update && DEBIAN_FRONTEND=noninteractive apt-get -qq install postgresql
  - pg_conftool set listen_addresses '*' && systemctl restart postgresql
`

// TestStaticManifests proves the manifests that a user starts from on adopted machines, with only their addresses filled in.
func TestStaticManifests(t *testing.T) {
	t.Parallel()
	fromInit := func(recipe string) func(*dev) string {
		return func(d *dev) string { return d.pv("init", recipe, "--provider", "static", "--out", "-") }
	}
	fromPage := func(page string) func(*dev) string {
		return func(d *dev) string { return doctest.Manifest(d.t, page) }
	}
	for _, c := range []struct {
		name, pool  string
		size        int
		manifest    func(*dev) string
		cloudConfig string
	}{
		{"zookeeper", "zk", 3, fromInit("zookeeper"), ""},
		{"starter", "app", 2, fromInit("starter"), ""},
		{"tutorial", "app", 1, fromPage("tutorial/three-servers.md"), ""},
		{"adoption", "db", 1, fromPage("how-to/pools/adopt.md"), servingDatabase},
		{"example", "db", 3, func(*dev) string { return string(read(t, "../examples/static.yaml")) }, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			network := prepareBare(t, "t-"+c.name, "")
			// The pages call their Network rack, and init calls it static.
			d := startDev(t, "--no-local", "--network-host", network.subnet.Fill("rack=SUBNET.1,static=SUBNET.1"))
			d.pv("apply", "-f", d.manifest(network.fillAddresses(t, c.manifest(d))), "--yes", "--no-wait")
			network.adoptNewMachines(t, d, c.pool, c.size, c.cloudConfig)
			d.proven(c.pool)
		})
	}
}

// TestTimePool proves a pool whose only time setting is the name of an NTP pool.
func TestTimePool(t *testing.T) {
	t.Parallel()
	const name = "time.example.com"
	network := prepareBare(t, "t-timepool", "")
	network.lab.AddRecord(name + ". A " + labtest.Address(network.subnet))
	d := startDev(t, "--no-local", "--network-host", "rack="+network.subnet.Gateway())
	d.pv("apply", "-f", d.manifest(bareMetal(network)+"  ntp: {pools: ["+name+"]}\n"), "--yes", "--no-wait")
	network.adoptNewMachines(t, d, "db", 1, "")
	d.proven("db")
	if sources := d.pv("exec", "db-1", "--", "chronyc", "-N", "sources"); !strings.Contains(sources, name) {
		t.Errorf("chrony does not use %s:\n%s", name, sources)
	}
}

// adoptNewMachines boots a machine on b's network for each slot of a pool, adopts it, and waits until all are ready.
func (b *bare) adoptNewMachines(t *testing.T, d *dev, pool string, size int, cloudConfig string) {
	t.Helper()
	for n := 1; n <= size; n++ {
		machine := b.neighbour(t, n, cloudConfig)
		machine.awaitBoot(t, d)
		machine.must(t, d.awaitOutput("curl", "machine", "adopt", fmt.Sprint(pool, "-", n), "--address", machine.address))
	}
	d.pv("wait", "pool/"+pool, "--timeout", "15m")
}
