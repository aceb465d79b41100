//go:build machine

package recipes

//test:run long

import (
	"fmt"
	"net/netip"
	"testing"
	"time"
)

// TestHadoopMoves moves the workers to a provider on another network. Each block has a single copy, so it survives only if every worker
// is decommissioned. The first worker's blocks go to a worker in the old network, and the second worker's go to the new network.
func TestHadoopMoves(t *testing.T) {
	h := startHadoop(t)
	h.DrainQuickly()
	h.AddFarProvider()
	h.edit("size: 3", "size: 2", "keepAtLeast: 2", "keepAtLeast: 1", `replication: "2"`, `replication: "1"`)
	h.apply()
	h.expectOn(hadoopMaster, "head -c 32M /dev/urandom >/root/data; "+hdfs+"-D dfs.blocksize=1m -put /root/data /data", "")
	old := h.MachinesBySlot(hadoopWorkers)
	for slot := range old {
		h.expectOn(slot, "find /var/lib/hadoop/dfs -name 'blk_*'", "blk_")
	}

	began := time.Now()
	h.edit("  size: 2\n", "  size: 2\n  provider: far\n")
	h.apply()
	t.Logf("the move took %s", time.Since(began).Round(time.Second))

	for slot, m := range h.MachinesBySlot(hadoopWorkers) {
		oldAddress := old[slot].Status.Address
		if !netip.MustParsePrefix(h.SecondSubnet.CIDR()).Contains(netip.MustParseAddr(m.Status.Address)) {
			t.Errorf("%s is at %s, want it in %s", slot, m.Status.Address, h.SecondSubnet.CIDR())
		}
		h.expectOn(hadoopMaster, "journalctl -u hadoop-namenode --grep 'Decommissioning complete'", oldAddress+":")
		h.expectOn(hadoopMaster, fmt.Sprintf("getent hosts %s && ! getent hosts %s", m.Status.Address, oldAddress), m.Spec.Fqdn)
		h.expectOn(hadoopMaster, "getent hosts "+m.Spec.Fqdn, m.Status.Address+" ")
		h.awaitOn(hadoopMaster, "nft list table inet provisionr >/run/table && ! grep -wF "+oldAddress+" /run/table && echo shut", "shut")
	}
	h.expectOn(hadoopMaster, "hadoop-java org.apache.hadoop.hdfs.tools.DFSck /", "is HEALTHY")
	h.expectOn(hadoopMaster, hdfs+"-cat /data | cmp - /root/data", "")
	h.awaitAllProven()
	h.wordCount(hadoopMaster)
}
