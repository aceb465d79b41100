package upgrade_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/agent/upgrade"
	"github.com/provisionr/provisionr/internal/errs"
)

const dropIn = "/etc/systemd/system/" + unit + ".d/50-provisionr-upgrade.conf"

// The watchdog's timer does not survive a reboot, so a systemd drop-in runs the old agent to roll back.
// Safeguard: A machine returns to its old agent if it reboots before the new one has connected.
func TestRebootRollsTheUpgradeBack(t *testing.T) {
	w := newFixture(t)
	w.startUpgrade()
	content, err := w.host.ReadFile(dropIn)
	if want := "ExecStartPre=-" + programs.Path("provisionr-agent", w.old[:]) + " undo boot\n"; err != nil || !strings.HasSuffix(string(content), want) {
		t.Fatalf("%q, %v, want %q", content, err, want)
	}
	// Starting the unit within the same boot (b1) does not roll back. Starting it after a reboot (b2) does.
	if rolledBack, err := upgrade.Booted(&w.host, "b1"); rolledBack || err != nil || w.installedAgent() != "new agent" {
		t.Fatalf("same boot: Booted = %v, %v, runs %s; want no rollback", rolledBack, err, w.installedAgent())
	}
	restarts := len(w.units.Log())
	if rolledBack, err := upgrade.Booted(&w.host, "b2"); !rolledBack || err != nil || w.installedAgent() != "old agent" {
		t.Fatalf("after a reboot: Booted = %v, %v, runs %s; want a rollback", rolledBack, err, w.installedAgent())
	}
	if len(w.units.Log()) != restarts {
		t.Error("Booted restarted the unit, which is already starting")
	}
	if _, err := w.host.ReadFile(dropIn); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("reading the drop-in: %v, want it removed", err)
	}
	if why, _ := w.upgrader("").Failed(); !strings.Contains(why, "booted") {
		t.Errorf("reason = %q, want it to mention the boot", why)
	}
	if rolledBack, err := upgrade.Booted(&w.host, "b3"); rolledBack || err != nil {
		t.Errorf("after another reboot: Booted = %v, %v; want nothing to roll back", rolledBack, err)
	}
}

// An upgrade is complete when the new agent connects to a server. The drop-in that would roll it back is then removed.
func TestNothingIsLeftOfAnUpgrade(t *testing.T) {
	w := newFixture(t)
	w.startUpgrade()
	if err := w.upgrader("").Connected(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := w.host.ReadFile(dropIn); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("reading the drop-in: %v, want it removed", err)
	}
	if log := w.units.Log(); log[len(log)-1] != "daemon-reload" {
		t.Errorf("systemd calls = %q, want daemon-reload last", log)
	}
}

// The old agent is started even if the rollback cannot be recorded. A directory in place of the record simulates a full disk.
func TestRollbackOnAFullDisk(t *testing.T) {
	w := newFixture(t)
	w.startUpgrade()
	if err := os.MkdirAll(filepath.Join(w.host.Root, "/var/lib/provisionr-agent/upgrade-failed.json/x"), 0o755); err != nil {
		t.Fatal(err)
	}
	rolledBack, err := upgrade.Undo(t.Context(), &w.host, "late")
	// The four calls to systemd are a daemon-reload and a restart for the upgrade, and both again for the rollback.
	if log := w.units.Log(); !rolledBack || err == nil || w.installedAgent() != "old agent" || log[len(log)-1] != "restart "+unit || len(log) != 4 {
		t.Errorf("Undo = %v, %v, runs %s, systemd calls %q; want an error, and the old agent restarted", rolledBack, err, w.installedAgent(), log)
	}
}

// Of several concurrent requests for an upgrade, exactly one proceeds.
func TestOneUpgradeAtATime(t *testing.T) {
	w := newFixture(t)
	u := w.upgrader("")
	var all sync.WaitGroup
	var mu sync.Mutex
	began := 0
	for range 8 {
		all.Go(func() {
			start, err := u.Prepare(t.Context(), w.new[:], "v2")
			mu.Lock()
			defer mu.Unlock()
			if start != nil {
				began++
			} else if !errs.Is(err, errs.Conflict) {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if began != 1 {
		t.Errorf("%d upgrades began, want 1", began)
	}
}
