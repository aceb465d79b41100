//go:build machine && long

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// TestGuideToRecovery loses the only server of the PostgreSQL recipe. Its last backup predates a replacement, a resize and a change.
// Safeguard: A cluster that is rebuilt from an outdated backup keeps its machines and their data, and restarts no service.
func TestGuideToRecovery(t *testing.T) {
	d, mirrorOff := startDevWithMirror(t)
	d.setSecret("postgres-replication", "0123456789abcdef\n")
	manifest := recipe(t, "postgresql")
	d.applyRecipe(manifest)
	d.pv(psql("postgres-1", "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")...)
	backup := d.scheduleBackup(t)

	t.Log("after the backup, a standby is replaced, another is added, a setting changes and more rows arrive")
	d.pv("unprotect", "postgres-standby", "--yes")
	d.replaceAndWait("postgres-standby", "postgres-standby-1")
	manifest = doctest.Fill(t, manifest, "extends: postgres\n  size: 1", "extends: postgres\n  size: 2")
	d.applyRecipe(manifest)
	manifest = doctest.Fill(t, manifest, "sharedBuffers: 256MB", "sharedBuffers: 192MB")
	d.applyRecipe(manifest)
	d.pv(psql("postgres-1", "INSERT INTO orders SELECT generate_series(1001, 2000)")...)
	slots := []string{"postgres-1", "postgres-standby-1", "postgres-standby-2"}
	before := d.identifyDatabases(slots)

	t.Log("the server is lost, and rebuilt from the backup")
	d.loseServer()
	d.runLine(t, d.dir, doctest.Line(t, "how-to/servers/recover.md: server open-backup", "BACKUP", backup))
	restore := doctest.Args(t, "how-to/servers/recover.md: server restore", "unpacked", filepath.Join(d.dir, "unpacked"))
	printed := d.pv(append(restore, "--yes", "--data", d.serverData())...)
	d.runLine(t, d.dir, "rm -r unpacked")
	d.startByHand(doctest.Fill(t, regexp.MustCompile(`server --data .* HOST`).FindString(printed), "HOST", "127.0.0.1"))

	t.Log("the newer machines are back in their slots, and the cluster waits for the newer manifest")
	d.awaitStatus("postgres-1", "postgres-standby-2", "provisionr cluster resume")
	d.resolves(t, "postgres-standby")
	d.runLine(t, d.dir, doctest.Line(t, "how-to/servers/recover.md: apply", "pools.yaml", d.manifest(manifest)))
	d.runLine(t, d.dir, doctest.Line(t, "how-to/servers/recover.md: cluster resume")+" --yes")
	for _, pool := range []string{"postgres", "postgres-standby"} {
		d.pv("wait", "pool/"+pool, "--timeout", "2m")
		d.proven(pool)
	}

	t.Log("the cluster acts again, and installs a new machine from the restored package lock")
	mirrorOff.Store(true)
	d.pv("scale", "postgres-standby", "3", "--wait")
	d.expectPackages(d.packagesOf("postgres-standby-1"), "postgres-standby")
	d.pv(psql("postgres-1", "INSERT INTO orders SELECT generate_series(2001, 3000)")...)
	for _, slot := range append(slots, "postgres-standby-3") {
		d.awaitOutput("3000|192MB", psql(slot, "SELECT count(DISTINCT id), current_setting('shared_buffers') FROM orders")...)
	}
	if diff := cmp.Diff(before, d.identifyDatabases(slots)); diff != "" {
		t.Errorf("machines were replaced or services restarted (-before +after):\n%s", diff)
	}
	if containers, err := os.ReadDir(filepath.Join(d.serverData(), "local", "machines")); len(containers) != 4 {
		t.Errorf("the host has the containers %v, want four (%v)", containers, err)
	}
}

func (d *dev) serverData() string { return filepath.Join(d.data(), "s1") }

// startByHand runs `provisionr server` in the place of `provisionr dev`, with the same ports and containers.
func (d *dev) startByHand(command string) {
	d.t.Helper()
	const place = "%s --listen 127.0.0.1 --api-port %d --agent-port %d --member-port %d --local --local-cidr %s"
	d.args = strings.Fields(fmt.Sprintf(place, command, d.port, d.port+1, d.port+2, d.subnet.CIDR()))
	d.startUntil(filepath.Join(d.serverData(), "ready"))
}

// scheduleBackup restarts the server with hourly backups, and returns a shell pattern for the first one once that is complete.
func (d *dev) scheduleBackup(t *testing.T) string {
	t.Helper()
	d.runLine(t, d.dir, doctest.Line(t, "how-to/servers/back-up.md: age-keygen"))
	key, destination := filepath.Join(d.dir, "backup.key"), t.TempDir()
	d.kill()
	const command = "server --data %s --name s1 --advertise 127.0.0.1 --backup-to %s --backup-recipient %s"
	d.startByHand(fmt.Sprintf(command, d.serverData(), destination, output(t, "age-keygen", "-y", key)))
	pattern := filepath.Join(destination, "*.tar.gz.age")
	d.eventually("there is an intact backup", 2*time.Minute, func() error {
		backups, _ := filepath.Glob(pattern)
		_, err := d.try(slices.Concat([]string{"server", "open-backup", "--key", key}, backups)...)
		return err
	})
	return pattern
}

// loseServer kills the server and deletes all its data. Only the containers remain, as the machines of a cloud would.
func (d *dev) loseServer() {
	d.t.Helper()
	d.kill()
	// `dev down` finds the containers by the server's identity, which is missing if the test fails before the restore.
	spare := d.t.TempDir()
	output(d.t, "mv", filepath.Join(d.serverData(), "identity"), spare)
	d.t.Cleanup(func() { output(d.t, "cp", "-r", filepath.Join(spare, "identity"), d.serverData()) })
	output(d.t, "find", d.serverData(), "-mindepth", "1", "-maxdepth", "1", "!", "-name", "local", "-exec", "rm", "-r", "{}", "+")
}

// awaitStatus waits until a restored cluster has heard from its providers and agents, and its status mentions all the texts.
func (d *dev) awaitStatus(texts ...string) {
	d.t.Helper()
	d.awaitOutput(`"compared": true`, "cluster", "info", "-o", "json")
	d.eventually("status lists the differences", time.Minute, func() error {
		_, status := d.code(doctest.Args(d.t, "how-to/servers/recover.md: status")...)
		for _, text := range texts {
			if !strings.Contains(status, text) {
				return fmt.Errorf("it lacks %q:\n%s", text, status)
			}
		}
		return nil
	})
}

// identifyDatabases returns, for each slot, the ID and the address of its machine and the invocation IDs of its services.
func (d *dev) identifyDatabases(slots []string) map[string]string {
	d.t.Helper()
	const show = "systemctl show -p Id -p InvocationID postgres ssh systemd-journald systemd-networkd systemd-resolved provisionr-agent"
	found := map[string]string{}
	for _, slot := range slots {
		m := d.bySlot(slot[:strings.LastIndex(slot, "-")])[slot]
		found[slot] = fmt.Sprintln(m.Metadata.Name, m.Status.Address) + d.pv("exec", slot, "--", "sh", "-c", show)
	}
	return found
}
