//go:build machine

package transfer

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/e2e/support/need"
)

func run(t testing.TB, command ...string) {
	t.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", command, err, out)
	}
}

// mountDisk creates a file system with the command mkfs, and mounts it at dir.
func mountDisk(t testing.TB, dir string, size int64, mkfs ...string) {
	need.Program(t, mkfs[0])
	image := filepath.Join(t.TempDir(), "disk")
	check(t, os.WriteFile(image, nil, 0o600), os.Truncate(image, size))
	run(t, append(mkfs, image)...)
	need.Available(t, "loop devices", exec.Command("mount", "-o", "loop", image, dir).Run())
	t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
}

// newExt4Pair returns an old machine and its replacement, each with an ext4 disk. The first pass of the copy between them caches
// checksums, so that the final pass, during which services are stopped, reads only the files that may have changed.
func newExt4Pair(t *testing.T, options ...string) *pair {
	p := newPair(t)
	for _, dir := range []string{p.from, p.to} {
		mountDisk(t, dir, 16*mib, append([]string{"mkfs.ext4", "-I", "256"}, options...)...)
	}
	return p
}

// expectReads checks which files a final pass would read on one side.
func (p *pair) expectReads(j Job, root string, want ...string) {
	p.t.Helper()
	var got []string
	check(p.t, scan{key: p.oldMachine.Checksums.currentID(), warn: func(string) {}, found: func(f file) error {
		if f.wasRead {
			got = append(got, f.name)
		}
		return nil
	}}.run(p.t.Context(), j.Checksums, root))
	if !slices.Equal(got, want) {
		p.t.Errorf("the final pass reads %q in %s, want %q", got, root, want)
	}
}

func (p *pair) open(name string, flags int) {
	f, err := os.OpenFile(filepath.Join(p.from, name), flags, 0)
	check(p.t, err)
	p.t.Cleanup(func() { check(p.t, f.Close()) })
}

// mmap maps a file of the old machine and closes its descriptor.
func (p *pair) mmap(name string) []byte {
	f, err := os.OpenFile(filepath.Join(p.from, name), os.O_RDWR, 0)
	check(p.t, err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, 4, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(p.t, err, f.Close())
	return mapped
}

// On the old machine, the final pass rereads a file that has changed, and the files that could have changed without a new ctime: one
// open with O_DIRECT and one mapped for writing. A file that is merely open is not reread.
func TestFinalPassReadsOnlyWhatMayHaveChanged(t *testing.T) {
	p := newExt4Pair(t)
	p.sh(`mkdir a; for f in a/b a.b changed direct mapped open "$(printf 'odd\n\377')"; do echo rows >"$f"; done`)
	p.open("open", os.O_RDWR)
	p.open("direct", os.O_RDWR|unix.O_DIRECT)
	mapped := p.mmap("mapped")
	check(t, p.attempt(firstPass), unix.Munmap(mapped))
	p.write("changed", "more")
	known, inode := p.oldMachine.Checksums.byRoot[p.from].byInode, stat(t, p.from+"/a.b").Ino
	check(t, p.attempt(finalPass))
	p.expectReads(p.oldMachine, p.from, "changed", "direct", "mapped")
	p.expectReads(p.replacement, p.to, "changed")

	// Corrupt a cached checksum. The pass must fail on it, which shows that it uses the cache instead of reading everything.
	known[inode] = record{version: known[inode].version}
	if err := p.attempt(finalPass); err == nil || !strings.HasSuffix(err.Error(), "repeated: a.b") {
		t.Errorf("got %v, want a.b to differ", err)
	}
}

// Safeguard: A move misses no write through a mapping.
func TestMissesNoWriteThroughAMapping(t *testing.T) {
	for name, setUp := range map[string]func(*testing.T) *pair{
		"ext4":                    func(t *testing.T) *pair { return newExt4Pair(t) },
		"ext4 with whole seconds": func(t *testing.T) *pair { return newExt4Pair(t, "-I", "128") },
		"tmpfs":                   newTightPair,
	} {
		t.Run(name, func(t *testing.T) {
			p := setUp(t)
			p.sh("for f in dirty protected late; do printf rows >$f; done")
			dirty, protected := p.mmap("dirty"), p.mmap("protected")
			dirty[0], protected[0] = 'c', 'c'
			check(t, unix.Mprotect(protected, unix.PROT_READ), p.attempt(firstPass), unix.Mprotect(protected, unix.PROT_READ|unix.PROT_WRITE))
			for name, mapped := range map[string][]byte{"dirty": dirty, "protected": protected, "late": p.mmap("late")} {
				mapped[0] = mapped[3] // On tmpfs, a write after a read sets no timestamp.
				check(t, unix.Munmap(mapped))
				defer p.expect(name, "sows")
			}
			check(t, p.attempt(finalPass))
		})
	}
}

// After the first pass, a write through a mapping must update the ctime, even if the page was already dirty. This matters because a
// process that forks and exits can hide its mapping from the search in /proc.
func TestWriteToADirtyPageShowsAfterVerification(t *testing.T) {
	p := newExt4Pair(t)
	p.write("table", "rows")
	mapped := p.mmap("table")
	mapped[0] = 'c'
	check(t, p.attempt(firstPass))
	before := stat(t, p.from+"/table").Ctim
	mapped[0] = 's'
	check(t, unix.Munmap(mapped))
	if stat(t, p.from+"/table").Ctim == before {
		t.Error("the write has left the ctime as it was")
	}
}

// Safeguard: A move misses no change that keeps a file's size and time.
func TestMissesNoChangeThatKeepsSizeAndTime(t *testing.T) {
	const overwrite = "echo new >a/f; touch -r b/f a/f"
	for name, change := range map[string]func(*pair){
		"overwritten":         func(p *pair) { p.sh(overwrite) },
		"created again":       func(p *pair) { p.sh("rm a/f; " + overwrite) },
		"through a hard link": func(p *pair) { p.sh("ln a/f link; echo new >link; touch -r b/f link; rm link") },
		"swapped directories": func(p *pair) { p.sh("mv a c; mv b a; mv c b") },
		"on the replacement":  func(p *pair) { check(p.t, p.corrupt("a/f")) },
		"after restarts": func(p *pair) {
			p.sh(overwrite)
			p.oldMachine.Checksums, p.replacement.Checksums = NewChecksums(), NewChecksums()
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newExt4Pair(t)
			p.sh("mkdir a b; echo one >a/f; echo two >b/f; touch -r b/f a/f")
			check(t, p.attempt(firstPass))
			p.expectReads(p.oldMachine, p.from)
			p.expectReads(p.replacement, p.to)
			change(p)
			check(t, p.attempt(finalPass))
			p.sh(fmt.Sprintf("diff -r . '%s'", p.to))
		})
	}
}

func TestFirstPassRepairsTheCopy(t *testing.T) {
	p := newExt4Pair(t)
	p.write("table", "rows")
	check(t, p.attempt(firstPass), p.corrupt("table"), p.attempt(firstPass))
	p.expect("table", "rows")
}

func TestSettingTheClockDiscardsChecksums(t *testing.T) {
	p := newExt4Pair(t)
	p.write("table", "rows")
	check(t, p.attempt(firstPass))
	p.oldMachine.Checksums.clockWasSet = func() bool { return true }
	p.expectReads(p.oldMachine, p.from, "table")
}

func TestRecentFilesAreNotRemembered(t *testing.T) {
	p := newExt4Pair(t)
	p.write("table", "rows")
	check(t, p.attempt(finalPass)) // The clock ticks meanwhile.
	files := scan{key: p.oldMachine.Checksums.currentID(), live: true, quietFor: time.Hour, found: func(file) error { return nil }}
	check(t, files.run(t.Context(), p.oldMachine.Checksums, p.from))
	p.expectReads(p.oldMachine, p.from, "table")
}

func TestNothingIsRememberedBesideAProcessThatCannotBeExamined(t *testing.T) {
	p := newExt4Pair(t)
	p.write("table", "rows")
	p.oldMachine.Checksums.processes = t.TempDir()
	check(t, os.Symlink("program", p.oldMachine.Checksums.processes+"/exe"), p.attempt(firstPass))
	p.expectReads(p.oldMachine, p.from, "table")
}

func TestWarnsOfALongStop(t *testing.T) {
	for want, with := range map[string]func(*pair){
		"on the new machine the file system is neither": func(p *pair) {
			check(p.t, unix.Mount("tmpfs", p.to, "tmpfs", 0, ""))
			p.t.Cleanup(func() { check(p.t, unix.Unmount(p.to, unix.MNT_DETACH)) })
		},
		"on the old machine a process may write": func(p *pair) {
			p.oldMachine.Checksums.processes = p.t.TempDir()
			check(p.t, os.Symlink("program", p.oldMachine.Checksums.processes+"/exe"))
		},
		"over a tenth of the data": func(p *pair) {
			p.sh("truncate -s 1M 0; for i in $(seq 300); do ln 0 $i; done")
		},
		"the checksums were lost": func(p *pair) { check(p.t, p.attempt(finalPass)) },
	} {
		t.Run(want, func(t *testing.T) {
			p := newExt4Pair(t)
			with(p)
			check(t, p.attempt(firstPass))
			if got := fmt.Sprint(p.warning.Load()); !strings.Contains(got, want) {
				t.Errorf("the warning is %q, want it to contain %q", got, want)
			}
		})
	}
}

func TestExitedProcessDoesNotDisableTheCache(t *testing.T) {
	p := newExt4Pair(t)
	p.write("table", "rows")
	p.oldMachine.Checksums.processes = t.TempDir()
	check(t, p.attempt(firstPass), p.attempt(finalPass))
	p.expectReads(p.oldMachine, p.from)
	if warning := p.warning.Load(); warning != nil {
		t.Errorf("got the warning %q", warning)
	}
}

func TestSettingTheClockRepeatsTheFirstPass(t *testing.T) {
	p := newExt4Pair(t)
	p.write("table", "rows")
	var set atomic.Bool
	p.oldMachine.Checksums.clockWasSet = func() bool { return set.Swap(false) }
	p.connected(func(r Rsync) {
		r.measureEvery = 10 * time.Millisecond
		await, stop := p.follow(r)
		defer stop()
		await(true, "")
		set.Store(true)
		await(false, "")
		await(true, "")
	})
	p.expectReads(p.oldMachine, p.from)
}

func TestChecksumCoversEveryPieceAndTheirOrder(t *testing.T) {
	mac, err := newMAC("secret")
	check(t, err)
	s, seen := scan{mac: mac, buffer: make([]byte, 2)}, map[checksum]string{}
	for _, content := range []string{"", "\x00", "\x00\x00", "aabb", "bbaa", "xabb", "aabx", "aabbc", "aabbd"} {
		sum, err := s.hash(t.Context(), strings.NewReader(content))
		check(t, err)
		if other, ok := seen[sum]; ok {
			t.Errorf("%q and %q have the same checksum", content, other)
		}
		seen[sum] = content
	}
}

func TestTimestampWithoutAFractionCoversItsSecond(t *testing.T) {
	if v := (version{ctime: 5e9}); v.changedBefore(time.Unix(5, 9e8)) || !v.changedBefore(time.Unix(6, 1)) {
		t.Error("a ctime of 5 s must count as recent until 6 s, and no longer")
	}
}

func TestFullCacheKeepsTheLargestFiles(t *testing.T) {
	p := newExt4Pair(t)
	p.oldMachine.Checksums.cacheFor(p.from, stat(t, p.from).Dev, p.oldMachine.Checksums.currentID()).limit = 2
	p.sh("echo >a; fill 1 b; echo >c; fill 1 d; echo >e")
	check(t, p.attempt(firstPass))
	p.expectReads(p.oldMachine, p.from, "a", "c", "e")
}
