//go:build machine

package transfer

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// newTightPair returns an old machine and a replacement with real file systems. The replacement has room for only 4 MiB and 32 inodes.
func newTightPair(t *testing.T) *pair {
	p := newPair(t)
	mount := func(dir, options string) func() host.Usage {
		check(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, options))
		t.Cleanup(func() { check(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
		return func() host.Usage {
			var fs syscall.Statfs_t
			if err := syscall.Statfs(dir, &fs); err != nil {
				t.Error(err)
			}
			return host.UsageOf(fs)
		}
	}
	p.old.usage, p.new.usage = mount(p.from, "size=16m"), mount(p.to, "size=4m,nr_inodes=32")
	return p
}

// sh runs a script in the old machine's file system. `fill N FILE` writes N MiB.
func (p *pair) sh(script string) {
	p.t.Helper()
	script = fmt.Sprintf(`cd '%s'; fill() { head -c $1M /dev/urandom >"$2"; }; %s`, p.from, script)
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// A file of 3 MiB changes between the two passes of a disk's copy. The 4 MiB disk has no room for both versions, so the final pass must
// free the old one first, without sending unchanged files again.
func TestFinalPassNeedsNoMoreRoomThanItsResult(t *testing.T) {
	for name, change := range map[string]string{
		"rewritten":   "fill 3 z/*",
		"renamed":     "mv z/* a/new",
		"shrunk":      "truncate -s 1 z/*; fill 3 a/new",
		"with a hole": "fallocate -p -l 3M z/*; touch z/*; fill 3 a/new",
		"linked":      "ln z/* a/new",
		"sparse":      "truncate -s 8M a/new",
	} {
		t.Run(name, func(t *testing.T) {
			p := newTightPair(t)
			p.sh("mkdir a z; echo same >same; fill 3 'z/odd\n\\#101 é'")
			check(t, p.attempt(firstPass))
			same := stat(t, p.to+"/same")
			p.sh(change)
			check(t, p.attempt(finalPass))
			p.sh("diff -r . " + p.to)
			if stat(t, p.to+"/same").Ino != same.Ino {
				t.Error("a file that has not changed was sent again")
			}
		})
	}
}

// The servers stop the old machine's services only while the first pass is reported as done. If the data outgrows the new disk
// afterwards, the replacement must withdraw that report with an explanation, and restore it once the data has shrunk.
func TestFirstPassIsDoneOnlyWhileTheDataFits(t *testing.T) {
	for name, c := range map[string]struct {
		grow, want string
		// hidden means that the old machine's reported usage does not show the growth, as with shared extents, or inodes on 0.3.0.
		hidden bool
	}{
		"bytes":         {"fill 5 more/large", "it has 5 MiB of data, and the new disk has room for 4 MiB: raise sizeGib", false},
		"inodes":        {"cd more; touch $(seq 40)", "it has 42 files and directories, and the new disk has inodes for 32: raise", false},
		"hidden bytes":  {"fill 5 more/large", "need more than the 4 MiB of the new disk when copied: raise", true},
		"hidden inodes": {"cd more; touch $(seq 40)", "need more than the 32 inodes of the new disk: raise", true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newTightPair(t)
			if c.hidden {
				p.old.usage = fixed(host.Usage{Bytes: mib})
			}
			p.connected(func(r Rsync) {
				if r.measureEvery = 50 * time.Millisecond; c.hidden {
					r.repeatEvery = r.measureEvery
				}
				await, stop := p.follow(r)
				defer stop()
				await(true, "")
				p.sh("mkdir more; " + c.grow)
				await(false, c.want)
				check(t, os.RemoveAll(p.from+"/more"))
				await(true, "")
			})
		})
	}
}

// follow starts the replacement. await reads its reports up to one that matches.
func (p *pair) follow(r Rsync) (await func(done bool, failure string), stop func()) {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	reports := make(chan *agentv1.CopyProgress)
	p.replacement.Report = func(c *agentv1.CopyProgress) {
		select {
		case reports <- c:
		case <-ctx.Done():
		}
	}
	var replacement sync.WaitGroup
	replacement.Go(func() { r.receive(ctx, p.replacement) })
	await = func(done bool, failure string) {
		p.t.Helper()
		for last := (*agentv1.CopyProgress)(nil); last.GetDone() != done || !strings.Contains(last.GetError(), failure); {
			select {
			case last = <-reports:
			case <-ctx.Done():
				p.t.Fatalf("the last report is %v, want done: %t, with %q", last, done, failure)
			}
		}
	}
	return await, func() { cancel(); replacement.Wait() }
}
