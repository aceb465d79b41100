//go:build machine && long

package backup

import (
	"strings"
	"testing"
)

func TestCancelledRestorePutsTheDataBack(t *testing.T) {
	for _, kind := range []string{"directory", "mount point"} {
		t.Run(kind, func(t *testing.T) {
			r := newRig(t)
			if kind == "mount point" {
				r.mount("data")
			}
			r.sh("echo saved >data/f; touch data/old")
			r.do("save")
			r.sh("echo later >data/f; rm data/old")
			for _, at := range []stage{fetched, settingAside, filling, ending} {
				if r.do("stop"); at == ending {
					r.do("restore")
				} else if at != fetched {
					r.interrupt(at)
				}
				r.must(r.putBack(t.Context(), ""))
				r.prints("ls data; cat data/f", "f\nlater")
				if r.isBarred(false); r.unfinished() != "" {
					t.Error(r.unfinished())
				}
			}
		})
	}
}

func TestLateRetryOrCancellationKeepsNewerWrites(t *testing.T) {
	r := newRig(t)
	r.do("save")
	r.must(r.Do(t.Context(), "restore", latest, "run-1"))
	r.do("list") // The clock of file systems is coarse, and this outlasts its tick.
	r.sh("echo newer >data/f")
	r.must(r.Do(t.Context(), "restore", latest, "run-1"))
	if err := r.Do(t.Context(), "put-back", "run-1"); !strings.Contains(r.text(err), "stays restored") {
		t.Error(err)
	}
	r.prints("cat data/f", "newer")
}

func TestFailedLoadOrUnreadableSnapshotStartsNothingEmpty(t *testing.T) {
	r := newRig(t)
	r.Dump, r.Load = "cat $D/data/f", "false"
	r.do("save")
	r.becomeNew()
	r.boot()
	r.isBarred(true)
	r.sh("rm -rf " + r.Host.Root + "/var/cache/restic; for f in repo/snapshots/*; do echo damage >>$f; done")
	r.boot()
	r.isBarred(true)
}
