//go:build machine

package storage

//test:run long

import (
	"regexp"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestBackupOfAnEmptyReplacement backs up a replacement machine that has lost the data. The much smaller snapshot must be reported and
// not be restored by default, and the last full snapshot must remain restorable.
func TestBackupOfAnEmptyReplacement(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.ApplyAndWait(`apiVersion: provisionr/v1
kind: Pool
metadata: {name: kv}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [redis-server]
  services: [{name: redis-server}]
  backups: {paths: [/var/lib/redis], before: redis-cli save, startEmpty: true}
`)
	// Store 1,234 keys and back them up. The replacement starts empty, and is backed up too.
	d.CLI(harness.ShellArgs("kv-1", "redis-cli mset $(seq 2468)")...)
	d.CLI("backup", "run", "kv")
	d.ReplaceAndWait("kv", "kv-1")
	d.CLI("backup", "run", "kv")
	t.Log(d.WaitForOutput("has far less data", "status", "--full"))
	d.ExpectOutput("is kept until", "status")
	d.ExpectFailure("far less data", "backup", "restore", "kv-1", "--yes")

	// Accepting the small snapshot ends the warning, but the full snapshot must still be there.
	d.CLI("backup", "accept", "kv-1")
	d.WaitForOutput("Nothing needs a person", "status")
	list := d.CLI("backup", "list", "kv")
	kept := regexp.MustCompile(`(?m)^(\w+) .*kept until`).FindStringSubmatch(list)
	if kept == nil {
		t.Fatalf("no snapshot is marked as kept:\n%s", list)
	}
	d.CLI("backup", "restore", "kv-1", "--snapshot", kept[1], "--yes")
	d.WaitForOutput("1234", harness.ShellArgs("kv-1", "redis-cli dbsize")...)
}
