package transfer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/times"
)

// clockTick is long enough for the clock behind files' timestamps to advance.
const clockTick = 20 * time.Millisecond

// worthScanning reports whether a path is verified by scans, which cache checksums. rsync itself compares a single file or a small
// plain path in the final pass, because that takes no longer.
func (p *pass) worthScanning(path string) bool {
	peer := p.lastAnswer()
	return !p.isPlain(path) || peer.Used[path] >= noticeableBytes && !slices.Contains(peer.Files, path)
}

// verifyLive compares the copy of a file system with the original on the old machine while the services still run, so that both
// machines cache their checksums. It then copies the files that differ or have changed in the meantime.
func (p *pass) verifyLive(ctx context.Context, path string) error {
	if !p.worthScanning(path) {
		return nil
	}
	times.Sleep(ctx, clockTick) // The files that were copied last would otherwise be too new to cache.
	if _, err := p.compareContents(ctx, path); err != nil {
		return err
	}
	return p.update(ctx, path)
}

// verifyFinal flushes a copied file system to disk and compares it with the old machine's. It repairs differences once, because rsync
// misses a file that a program wrote through a mapping or whose mtime it preserved.
func (p *pass) verifyFinal(ctx context.Context, path string) error {
	for repaired := false; ; repaired = true {
		// This also shows that nothing else on this machine writes there.
		if err := errors.Join(p.storage(p.Job, path).Freeze(ctx, path), p.storage(p.Job, path).Thaw(ctx, path)); err != nil {
			return err
		}
		difference, extraArgs, err := p.compare(ctx, path)
		if err != nil || difference == "" {
			return err
		}
		if repaired {
			return fmt.Errorf("the copy still differs after it was repeated: %s", difference)
		}
		if err := p.update(ctx, path, extraArgs...); err != nil {
			return err
		}
	}
}

// compare returns a difference or "", and the arguments that rsync needs to repair it.
func (p *pass) compare(ctx context.Context, path string) (difference string, extraArgs []string, err error) {
	if p.worthScanning(path) {
		if difference, err = p.compareQuickly(ctx, path); err == nil || ctx.Err() != nil {
			return difference, nil, err
		}
		p.warnOfReading(path, err.Error()) // Whatever the reason is, rsync can still read everything.
	}
	extraArgs = []string{"--checksum"}
	difference, err = p.dryRun(ctx, path, extraArgs...)
	return difference, extraArgs, err
}

// compareQuickly returns a difference in names, attributes or contents, or "". It uses the checksums that each machine remembers.
func (p *pass) compareQuickly(ctx context.Context, path string) (string, error) {
	var attributes string
	var rsyncErr error
	var rsync sync.WaitGroup
	rsync.Go(func() { attributes, rsyncErr = p.dryRun(ctx, path) })
	contents, err := p.compareContents(ctx, path)
	rsync.Wait()
	if err := cmp.Or(err, rsyncErr); err != nil {
		return "", fmt.Errorf("the quick comparison has failed: %w", err)
	}
	return cmp.Or(contents, attributes), nil
}

// dryRun returns the first change that rsync would make, or "".
func (p *pass) dryRun(ctx context.Context, path string, more ...string) (string, error) {
	var changes head
	err := p.pull(ctx, path, &changes, append([]string{"--dry-run", "--itemize-changes"}, more...)...)
	return firstLine(string(changes)), err
}

// compareContents returns the name of a file whose checksum differs from the old machine's, or "". It marks each such file as outdated.
func (p *pass) compareContents(ctx context.Context, path string) (different string, err error) {
	root, live := filepath.Join(p.Root, path), p.Order.GetFinal() == 0
	err = p.ask(ctx, request{Path: path, List: true}, func(conn *tls.Conn, reply answer) error {
		if err := conn.SetDeadline(time.Time{}); err != nil {
			return err
		}
		theirs := listing{lines: bufio.NewScanner(conn)}
		var ours, common int
		files := scan{key: reply.Checksums, live: live, found: func(f file) error {
			ours++
			err := theirs.skipWhile(func(name string) bool { return scanOrder(name, f.name) < 0 })
			if err != nil || string(theirs.current.Name) != f.name {
				return err
			}
			common++
			if bytes.Equal(theirs.current.Sum, f.sum[:]) {
				return nil
			}
			different = f.name
			return markOutdated(root, f.name)
		}}
		files.warn = func(reason string) { p.warnOfReading(path, "on the new machine "+reason) }
		if err := files.run(ctx, p.Checksums, root); err != nil {
			return err
		}
		if err := theirs.skipWhile(func(string) bool { return true }); err != nil {
			return err
		}
		if !live && (ours != common || theirs.count != common) {
			return errors.New("the two machines list different files")
		}
		return nil
	})
	return different, err
}

// markOutdated changes a file's mtime, so that the next run of rsync updates it.
func markOutdated(dir, name string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	info, err := root.Lstat(name)
	if err != nil {
		return err
	}
	return root.Chtimes(name, time.Time{}, info.ModTime().Add(time.Hour))
}
