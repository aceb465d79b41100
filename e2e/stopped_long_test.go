//go:build machine && long

package e2e

import "testing"

// Safeguard: A database that is switched off from inside comes back as the same machine, with its rows.
func TestSwitchedOffPostgreSQLComesBack(t *testing.T) {
	d := startDev(t)
	d.setSecret("postgres-replication", "0123456789abcdef")
	d.applyRecipe(recipe(t, "postgresql"))
	d.pv(psql("postgres-1", "CREATE TABLE t AS SELECT 'survived' AS word")...)
	before := d.bySlot("postgres")["postgres-1"].Metadata.Name

	d.pv("rollout", "pause", "postgres")
	d.pv(inShell("postgres-1", "systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl poweroff")...)
	d.awaitOutput("the machine is not running", "status")
	d.says("neither started nor replaced", "status")

	d.pv("rollout", "resume", "postgres")
	d.waitReady("postgres", 1)
	if after := d.bySlot("postgres")["postgres-1"].Metadata.Name; after != before {
		t.Errorf("postgres-1 was %s and is %s", before, after)
	}
	d.says("survived", psql("postgres-1", "TABLE t")...)
}
