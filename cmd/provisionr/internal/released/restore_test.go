package released

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/server/cluster/backup"
)

// Safeguard: A snapshot that any release saved rebuilds the cluster, with all its objects and secrets.
func TestSnapshotsRestore(t *testing.T) {
	all := releases(t)
	t.Run(filepath.Base(all[0]), func(t *testing.T) {
		saved := unpack(t, archive(t, filepath.Join(all[0], "backup.txtar")), "saved.tar.gz")
		rebuild(t, filepath.Join(saved, backup.SnapshotFile), filepath.Join(saved, backup.IdentityDir))
	})
	for _, release := range all[1:] {
		t.Run(filepath.Base(release), func(t *testing.T) {
			recording := archive(t, filepath.Join(release, "cluster.txtar"))
			rebuild(t, filepath.Join(unpack(t, recording, stateFolder), snapshotFile), filepath.Join(unpack(t, recording, serverFolder), "identity"))
		})
	}
}

// Safeguard: A scheduled backup that any release made rebuilds the cluster, with all its objects and secrets.
func TestClusterBackupsRestore(t *testing.T) {
	for _, release := range releases(t)[1:] { // Version 0.1.0 made no backups.
		t.Run(filepath.Base(release), func(t *testing.T) {
			recording := archive(t, filepath.Join(release, "backup.txtar"))
			backups, err := filepath.Glob(filepath.Join(unpack(t, recording, "backups.tar.gz"), "*.age"))
			if err != nil || len(backups) != 1 {
				t.Fatalf("want one backup, got %q: %v", backups, err)
			}
			key, out := filepath.Join(t.TempDir(), "backup.key"), filepath.Join(t.TempDir(), "unpacked")
			if err := os.WriteFile(key, file(t, recording, "backup.key"), 0o600); err != nil {
				t.Fatal(err)
			}
			runCLI(t, "", "server", "open-backup", backups[0], "--key", key, "--out", out)
			rebuild(t, filepath.Join(out, backup.SnapshotFile), filepath.Join(out, backup.IdentityDir))
		})
	}
}

// rebuild restores a snapshot as after the loss of all servers, starts the server, and checks what it has.
func rebuild(t *testing.T, snapshot, identity string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	// A trial does not call the recorded addresses of the servers, which may belong to anything here.
	runCLI(t, "", "server", "restore", snapshot, "--identity", identity, "--data", dir, "--trial")
	m := start(t, dir, t.TempDir())
	m.expectObjects(readRows(t, snapshot), changedByUpgrade, changedByRestore, endedByRestore)
	m.checkZoneTransfer()
}
