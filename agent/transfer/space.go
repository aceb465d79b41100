package transfer

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/times"
)

const (
	// measureEvery is how often the replacement machine checks that the old machine's data still fits on its disks.
	measureEvery = 5 * time.Second
	// The first pass is repeated after repeatEvery, or after restFactor times its duration if that is longer.
	repeatEvery, restFactor = 10 * time.Minute, 10
	mib                     = 1 << 20
)

// shortage is a lack of space or inodes, with the amounts.
type shortage string

func (s shortage) Error() string {
	return string(s) + ": raise sizeGib in hardware.disks or hardware.rootDisk, or delete files on the old machine"
}

// fits runs on the replacement machine while it copies an old machine's disks. It returns a shortage if the bytes or inodes that the
// old machine reports for the file system at path exceed the capacity of the new disk.
func (p *pass) fits(path string, oldUsage answer) error {
	switch room, err := p.storage(p.Job, path).Usage(path); {
	case err != nil:
		return err
	case oldUsage.Used[path] > room.MaxBytes:
		needed := (oldUsage.Used[path] + mib - 1) / mib
		return shortage(fmt.Sprintf("it has %d MiB of data, and the new disk has room for %d MiB", needed, room.MaxBytes/mib))
	case room.MaxInodes > 0 && oldUsage.Inodes[path] > room.MaxInodes:
		return shortage(fmt.Sprintf("it has %d files and directories, and the new disk has inodes for %d", oldUsage.Inodes[path], room.MaxInodes))
	}
	return nil
}

// measure checks that each file system fits, as it is now.
func (p *pass) measure(ctx context.Context) error {
	for _, path := range p.paths() {
		if err := p.ask(ctx, request{Path: path}, nil); err != nil {
			return fmt.Errorf("cannot copy %s: %w", path, err)
		}
	}
	return nil
}

// watch runs between the first pass of the copy and the final one, which can be days apart. It returns when ctx ends or the data may no
// longer fit. It compares sizes often, because that is cheap. It also repeats the copy occasionally, because only a copy shows how much
// space shared extents need, or how many inodes an old machine uses that does not report them.
//
// It also returns if either machine has lost its cached checksums, so that they are recomputed before the services stop.
func (p *pass) watch(ctx context.Context) {
	ctx, fail := context.WithCancel(ctx)
	defer fail()
	theirs, ours := p.lastAnswer().Checksums, p.Checksums.currentID()
	repeat := func(check func(context.Context) error, pause func() time.Duration) {
		for times.Sleep(ctx, pause()) {
			if check(ctx) != nil || p.lastAnswer().Checksums != theirs || p.Checksums.currentID() != ours {
				fail() // The next attempt reports the cause, if it lasts.
			}
		}
	}
	var measures sync.WaitGroup
	measures.Go(func() { repeat(p.measure, func() time.Duration { return cmp.Or(p.measureEvery, measureEvery) }) })
	repeat(p.attempt, func() time.Duration { return cmp.Or(p.repeatEvery, max(repeatEvery, restFactor*p.took)) })
	measures.Wait()
}

// update runs rsync without needing more space than the finished copy. rsync works in the order of names, so it can fill the disk
// before it reaches the files that were deleted, shrunk, linked or made sparse. If that happens, update removes the outdated files and
// retries. It does not always do so, because changed files must then be sent in full.
func (p *pass) update(ctx context.Context, path string, more ...string) error {
	err := p.pull(ctx, path, io.Discard, more...)
	// If the disk filled up, remove the outdated files and retry. Skip that if it has already failed for this much data (tooMuch),
	// because data that cannot fit would be sent again and again.
	if p.exhausted(path, err) != nil && (p.tooMuch[path] == 0 || p.lastAnswer().Used[path] < p.tooMuch[path]) {
		if err := p.removeOutdated(ctx, path, more); err != nil {
			return err
		}
		if err = p.pull(ctx, path, io.Discard, more...); p.exhausted(path, err) != nil {
			p.tooMuch[path] = p.lastAnswer().Used[path]
		}
	}
	if err == nil {
		delete(p.tooMuch, path)
	}
	return cmp.Or(p.exhausted(path, err), err)
}

// exhausted returns a shortage if a full disk explains a failure of rsync, and otherwise nil. It looks at the usage because rsync has
// no exit code for this, and allows a margin because a file system rejects writes shortly before its last block.
func (p *pass) exhausted(path string, failure error) error {
	_, ran := errors.AsType[rsyncError](failure)
	switch room, err := p.storage(p.Job, path).Usage(path); {
	case !ran, err != nil:
	case room.Bytes > room.MaxBytes-min(room.MaxBytes/50, 64*mib):
		const format = "its %d MiB of data need more than the %d MiB of the new disk when copied"
		return shortage(fmt.Sprintf(format, p.lastAnswer().Used[path]/mib, room.MaxBytes/mib))
	case room.MaxInodes > 0 && room.Inodes == room.MaxInodes:
		return shortage(fmt.Sprintf("its files and directories need more than the %d inodes of the new disk", room.MaxInodes))
	}
	return nil
}

var (
	// outdated matches what rsync would delete, receive or link (rsync(1), --itemize-changes), and escaped a byte in its name.
	outdated = regexp.MustCompile(`^(?:\*deleting  |[>h]f.{9}) (.+)$`)
	escaped  = regexp.MustCompile(`\\#[0-3][0-7]{2}`)
)

// removeOutdated deletes the files in the copy that are missing or different on the old machine.
func (p *pass) removeOutdated(ctx context.Context, path string, more []string) error {
	if slices.Contains(p.lastAnswer().Files, path) {
		return os.RemoveAll(filepath.Join(p.Root, path))
	}
	root, err := os.OpenRoot(filepath.Join(p.Root, path))
	if err != nil {
		return err
	}
	defer root.Close()
	list, w := io.Pipe()
	var removals sync.WaitGroup
	defer removals.Wait()
	defer w.Close()
	removals.Go(func() {
		defer list.Close()
		for lines := bufio.NewScanner(list); lines.Scan(); {
			if item := outdated.FindStringSubmatch(lines.Text()); item != nil {
				// New files are listed too. What cannot be removed is left to rsync.
				_ = root.Remove(escaped.ReplaceAllStringFunc(item[1], unescape))
			}
		}
	})
	return p.pull(ctx, path, w, append([]string{"--dry-run", "--out-format=%i %n"}, more...)...)
}

func unescape(s string) string {
	b, _ := strconv.ParseUint(s[2:], 8, 8) // The pattern admits only bytes.
	return string([]byte{byte(b)})
}
