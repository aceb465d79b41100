//go:build machine && long

package e2e

import (
	"regexp"
	"testing"
)

func TestBackupOfAnEmptyReplacement(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.applyRecipe(`apiVersion: provisionr/v1
kind: Pool
metadata: {name: kv}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [redis-server]
  services: [{name: redis-server}]
  backups: {paths: [/var/lib/redis], before: redis-cli save}
`)
	d.pv(inShell("kv-1", "redis-cli mset $(seq 2468)")...)
	d.pv("backup", "run", "kv")
	d.replaceAndWait("kv", "kv-1")
	d.pv("backup", "run", "kv")
	t.Log(d.awaitOutput("has far less data", "status", "--full"))
	d.says("is kept until", "status")
	d.refuses("far less data", "backup", "restore", "kv-1", "--yes")

	d.pv("backup", "accept", "kv-1")
	d.awaitOutput("Nothing needs a person", "status")
	list := d.pv("backup", "list", "kv")
	kept := regexp.MustCompile(`(?m)^(\w+) .*kept until`).FindStringSubmatch(list)
	if kept == nil {
		t.Fatal(list)
	}
	d.pv("backup", "restore", "kv-1", "--snapshot", kept[1], "--yes")
	d.awaitOutput("1234", inShell("kv-1", "redis-cli dbsize")...)
}
