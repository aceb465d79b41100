//go:build machine && long

package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

const setAside = "find . -path '*/replaced/*' -name f | xargs cat"

// interrupt does the work of a restore up to a stage, and of that stage, without noting the last.
func (r *rig) interrupt(at stage) {
	n, err := r.fetch(r.t.Context(), latest)
	r.must(err)
	r.must(r.advance(n, settingAside))
	for {
		next, err := r.step(r.t.Context(), n)
		if r.must(err); n.Stage == at {
			return
		}
		r.must(r.advance(n, next))
	}
}

// Safeguard: The agent finishes a restore that a crash interrupted.
func TestAgentFinishesAnInterruptedRestore(t *testing.T) {
	for _, kind := range []string{"directory", "mount point", "dump", "dump on a mount point"} {
		t.Run(kind, func(t *testing.T) {
			r := newRig(t)
			if strings.Contains(kind, "mount") {
				r.mount("data")
			}
			if strings.Contains(kind, "dump") {
				r.Dump, r.Load = "cat $D/data/f", "cat >>$D/data/f"
			}
			r.sh("echo saved >data/f; chmod 750 data")
			r.do("save")
			for _, at := range []stage{settingAside, filling} {
				r.sh(fmt.Sprintf("echo later %d >data/f; touch data/new", at))
				r.interrupt(at)
				r.fails("save", "is unfinished")
				if left := r.boot(); left != "" {
					t.Fatal(left)
				}
				r.prints("ls data; cat data/f; stat -c %a data", "f\nsaved\n750")
			}
			r.prints(setAside+" | sort", "later 3\nlater 4")
		})
	}
}

func TestNextMachineServesNoHalfRestoredDisk(t *testing.T) {
	r := newRig(t)
	r.do("save")
	r.interrupt(filling)
	if r.replace(); !strings.Contains(r.boot(), "half restored") {
		t.Error("the services may start")
	}
	if r.do("restore"); r.boot() != "" {
		t.Error(r.boot())
	}
}

func TestFailedLoadBringsTheDataBack(t *testing.T) {
	r := newRig(t)
	r.Dump, r.Load = "cat $D/data/f", "touch $D/data/half; false"
	r.do("save")
	r.sh("echo later >data/f")
	r.fails("restore", "the earlier data is back")
	r.prints("ls -A; ls data; cat data/f", "data\nrepo\nf\nlater")
	r.interrupt(settingAside)
	r.sh("mkdir data") // As a boot would.
	r.boot()
	r.prints("cat data/f", "later")
}

func TestDumpWithoutPathsIsLoadedIntoRunningServices(t *testing.T) {
	r := newRig(t)
	r.Paths, r.Dump, r.Load = nil, "cat $D/data/f", "cat >$D/data/f"
	r.do("save")
	r.sh("echo later >data/f")
	r.do("restore")
	r.prints("cat data/f "+r.Host.Root+"/var/backups/.provisionr-*/replaced", "saved\nlater")
	if log := r.units.Log(); len(log) > 0 {
		t.Error(log)
	}
	r.Load = "false"
	r.fails("restore", "half replaced")
	r.fails("save", "half replaced")
	r.Load = "true"
	if r.do("restore"); r.Report().Error != "" {
		t.Error(r.Report())
	}
}

// Safeguard: A snapshot is verified before it replaces a machine's data.
func TestDamagedSnapshotReplacesNothing(t *testing.T) {
	r := newRig(t)
	r.sh("head -c 1M /dev/urandom >data/big")
	r.do("save")
	r.sh("echo later >data/f; echo damage | dd of=$(find repo/data -type f -size +500k) bs=1 seek=9999 conv=notrunc")
	r.fails("restore", "nothing was replaced")
	r.prints("ls -A; cat data/f", "data\nrepo\nlater")
	if log := r.units.Log(); len(log) > 0 {
		t.Error(log)
	}
}

func TestNewPoolStartsFromAnotherWithItsOwnAccounts(t *testing.T) {
	r := newRig(t)
	r.sh("chown -R 101:101 data; chmod 2750 data/f")
	r.do("save")
	r.sh("rm -r data")
	r.replace()
	r.State.Machine.Name, r.State.Machine.Pool, r.Uid, r.StartFrom = "copy-1", "copy", "u2", "db"
	r.converge(newSurvey(r.State, r.Host))
	r.sh("mkdir data; echo of the package >data/f")
	hosttest.Write(t, *r.Host, "/etc/passwd", "db:x:105:107::/:/bin/sh\n")
	hosttest.Write(t, *r.Host, "/etc/group", "db:x:107:\n")
	r.boot()
	r.prints("cat data/f; stat -c '%u %g %a' data/f", "saved\n105 107 2750")
}
