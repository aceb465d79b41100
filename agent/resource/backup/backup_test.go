//go:build machine

package backup

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Safeguard: A failed dump makes no snapshot that could displace good ones.
func TestFailedDumpMakesNoSnapshot(t *testing.T) {
	r := newTestMachine(t)
	// The dump fails after it has written some output. The backups.after script appends a line each time that it runs.
	r.After, r.Dump = "echo >>$D/after", "{ head -c 3M /dev/urandom; echo lost the server >&2; false; } | cat"
	r.wantError("save", "the script dump failed (exit status 1): lost the server")
	r.Dump = "true"
	r.wantError("save", "wrote nothing")
	r.wantSnapshots(0)
	r.wantOutput("wc -l <after", "2") // backups.after has run despite both failures.
}

// Safeguard: A path without data makes no snapshot that could displace good ones.
func TestPathWithoutDataMakesNoSnapshot(t *testing.T) {
	r := newTestMachine(t)
	r.State.Pool.Filesystems = []*agentv1.Filesystem{{Path: r.dir}}
	r.wantError("run", "is not mounted")
	// Neither a file from the manifest, an empty directory nor lost+found is data.
	r.State.Pool.Filesystems, r.State.Pool.Files = nil, []*agentv1.File{{Path: r.dir + "/data/f"}}
	r.sh("mkdir data/empty data/lost+found; touch data/lost+found/1")
	r.wantError("save", "has no data")
	r.wantSnapshots(0)
}

// Safeguard: A machine that has booted with data is not restored from a snapshot at a boot, even if its data is gone by then.
func TestMachineWithDataIsNeverRestoredUnasked(t *testing.T) {
	r := newTestMachine(t)
	// The repository does not exist, so any attempt to restore would fail and leave a difference.
	r.StartFrom, r.Repository = "other", "/proc/none"
	first := r.boot()
	r.sh("rm data/f")
	if left := first + r.boot(); left != "" {
		t.Errorf("remaining difference = %q, want none", left)
	}
}

// Backups start 3 s apart, so an hour has 1,200 start times. With 10,000 machines, at most 9 share one.
func TestLargePoolsStartApart(t *testing.T) {
	r, starts := newTestMachine(t), map[time.Duration]int{}
	r.Spread = durationpb.New(time.Hour)
	for i := range uint32(10000) {
		r.State.Machine.Index = i + 1
		if starts[r.startDelay()]++; starts[r.startDelay()] > 9 || r.startDelay() >= time.Hour {
			t.Fatalf("%d machines start after %s, want at most 9, within an hour", starts[r.startDelay()], r.startDelay())
		}
	}
}

func TestFailedBackupStartsNothingThatWasDown(t *testing.T) {
	r := newTestMachine(t)
	r.Stop = r.Services
	r.units.Set("db.service", host.Unit{Load: "loaded", Active: "inactive"})
	r.sh("rm data/f")
	if r.wantError("save", "has no data"); len(r.units.Log()) > 0 {
		t.Errorf("unit operations = %q, want none", r.units.Log())
	}
}

// The servers know that an earlier machine of this name was backed up, but the repository has no snapshot. Starting without data would
// hide that loss, so the restore must remain outstanding.
func TestSlotThatHadABackupDoesNotStartEmpty(t *testing.T) {
	r := newTestMachine(t)
	r.sh("rm data/f")
	r.StartFrom, r.State.Machine.HadBackup = "db", true
	if r.boot() == "" {
		t.Error("the machine converged without data, want the services blocked")
	}
}

// When a machine moves to another provider, its replacement first boots on standby. It must then be restored from a backup only if its
// data was not copied from the old machine. Files that a package has written meanwhile do not prevent the restore.
func TestMovedSlotStartsFromItsCopyOrElseItsBackup(t *testing.T) {
	for _, copied := range []bool{true, false} {
		r := newTestMachine(t)
		r.sh("rm data/f")
		r.StartFrom, r.Standby = "db", true
		if r.boot(); copied {
			r.State.Machine.Copy = &agentv1.Copy{Paths: []string{r.dir}, Receives: true}
			r.boot()
		}
		r.sh("echo of the copy or a package >data/f")
		if r.Standby, r.State.Machine.Copy = false, nil; r.awaitsRestore() == copied {
			t.Errorf("copied: %v; restores: %v; want a restore only without a copy", copied, r.awaitsRestore())
		}
	}
}
