//go:build linux

package watch

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// events are those that can change a check's result. Writes are reported on close, so that an open log file does not raise an
	// event per line. The full check covers files that stay open.
	events = unix.IN_CLOSE_WRITE | unix.IN_ATTRIB | unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVED_FROM | unix.IN_MOVED_TO |
		unix.IN_DELETE_SELF | unix.IN_MOVE_SELF | unix.IN_ONLYDIR
	// maxDirs bounds the directories that are watched, each of which costs the kernel about 1 KiB. The full check finds the
	// rest.
	maxDirs = 2048
	// maxRounds bounds the attempts to place watches while directories keep changing. After that, events count as lost.
	maxRounds = 32
	// readSize has room for thirty events with the longest names.
	readSize = 8 << 10
)

// files watches each path through its directory, because a watch on a file ends when the file is replaced, and a missing file cannot
// be watched. If the directory is missing too, its nearest existing ancestor is watched.
type files struct {
	root string

	mu    sync.Mutex
	names []string
	// notify is nil while the source does not run.
	notify *os.File
	// dirs holds the watched directories by watch descriptor. Several paths may lead to the same one.
	dirs map[int32]*dir
	// pinned holds the watched directories in /proc open. Otherwise the kernel may evict one from its cache and create a new
	// inode at the next lookup, which silently ends the watch.
	pinned []*os.File
}

// dir is a watched directory.
type dir struct {
	// entries maps each entry to the names to report; "" matches every entry.
	entries map[string][]string
	// steps marks the entries that are missing ancestors of a watched path. When one is created, the watches must move.
	steps map[string]bool
}

func newFiles(root string) *files { return &files{root: root} }

func (f *files) set(names []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.names = slices.Clone(names)
	if f.notify != nil {
		f.placeWatches()
	}
}

func (f *files) run(ctx context.Context, t sink) error {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return fmt.Errorf("cannot watch files: %w", os.NewSyscallError("inotify_init1", err))
	}
	// A non-blocking file uses the runtime's poller instead of a thread.
	notify := os.NewFile(uintptr(fd), "inotify")
	stop := context.AfterFunc(ctx, func() { _ = notify.Close() })
	defer stop()
	f.mu.Lock()
	f.notify = notify
	f.dirs = make(map[int32]*dir)
	f.placeWatches()
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		f.notify = nil
		f.pin(nil)
		f.mu.Unlock()
		_ = notify.Close()
	}()
	t.lost() // earlier events were missed
	buf := make([]byte, readSize)
	for {
		n, err := notify.Read(buf)
		if err != nil {
			return fmt.Errorf("cannot watch files: %w", err)
		}
		names, lost := f.handle(buf[:n])
		if lost {
			t.lost()
		}
		if len(names) > 0 {
			t.touch(names...)
		}
	}
}

// handle decodes inotify(7) events and returns the affected names.
func (f *files) handle(b []byte) (names []string, lost bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	rewatch := false
	add := func(more []string) {
		for _, name := range more {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	for len(b) >= unix.SizeofInotifyEvent {
		wd := int32(binary.NativeEndian.Uint32(b))
		mask := binary.NativeEndian.Uint32(b[4:])
		size := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[12:]))
		if size > len(b) {
			return names, true
		}
		entry := strings.TrimRight(string(b[unix.SizeofInotifyEvent:size]), "\x00")
		b = b[size:]
		if mask&unix.IN_Q_OVERFLOW != 0 {
			rewatch, lost = true, true
			continue
		}
		d := f.dirs[wd]
		if d == nil {
			continue
		}
		// The watched directory itself was deleted or moved, or the kernel dropped its watch, so every name in it is affected.
		if mask&(unix.IN_DELETE_SELF|unix.IN_MOVE_SELF|unix.IN_IGNORED) != 0 {
			for _, all := range d.entries {
				add(all)
			}
			rewatch = true
			if mask&unix.IN_IGNORED != 0 {
				delete(f.dirs, wd)
			}
			continue
		}
		add(d.entries[""])
		if entry != "" {
			add(d.entries[entry])
			// Creating or removing a directory changes where the watches belong.
			mayBeDirectory := mask&(unix.IN_ISDIR|unix.IN_CREATE|unix.IN_MOVED_TO) != 0
			watchedDirChanged := len(d.entries[entry]) > 0 && mayBeDirectory
			rewatch = rewatch || d.steps[entry] || watchedDirChanged
		}
	}
	if rewatch && !f.placeWatches() {
		lost = true
	}
	return names, lost
}

// placeWatches watches the directories that currently contain the names. It repeats until a round adds no watch, so that a directory
// created meanwhile is not missed. It returns false if it gives up after maxRounds.
func (f *files) placeWatches() bool {
	for range maxRounds {
		if !f.placeOnce() {
			return true
		}
	}
	return false
}

// placeOnce updates the watches and reports whether another round is needed.
func (f *files) placeOnce() (more bool) {
	wanted := make(map[string]*dir)
	want := func(path, entry, name string, step bool) {
		d := wanted[path]
		if d == nil {
			if len(wanted) == maxDirs {
				return
			}
			d = &dir{entries: make(map[string][]string), steps: make(map[string]bool)}
			wanted[path] = d
		}
		if !slices.Contains(d.entries[entry], name) {
			d.entries[entry] = append(d.entries[entry], name)
		}
		d.steps[entry] = d.steps[entry] || step
	}
	for _, name := range f.names {
		f.locate(filepath.Join(f.root, name), name, want)
	}
	f.pin(wanted)
	dirs := make(map[int32]*dir, len(wanted))
	for path, d := range wanted {
		wd, err := addWatch(f.notify, path)
		if err != nil {
			more = more || errors.Is(err, fs.ErrNotExist) // gone meanwhile
			continue
		}
		// The watch is new. A subdirectory may have appeared before it was placed, so another round is needed.
		if f.dirs[wd] == nil && dirs[wd] == nil {
			more = true
		}
		// Two paths lead to the same directory and share a watch descriptor, so merge their entries.
		if other := dirs[wd]; other != nil {
			for entry, names := range other.entries {
				d.entries[entry] = append(d.entries[entry], names...)
				d.steps[entry] = d.steps[entry] || other.steps[entry]
			}
		}
		dirs[wd] = d
	}
	for wd := range f.dirs {
		if dirs[wd] == nil {
			removeWatch(f.notify, wd)
		}
	}
	f.dirs = dirs
	return more
}

// pin replaces the pinned directories.
func (f *files) pin(wanted map[string]*dir) {
	old, proc := f.pinned, filepath.Join(f.root, "proc")+"/"
	f.pinned = nil
	for path := range wanted {
		if !strings.HasPrefix(path, proc) {
			continue
		}
		if d, err := os.Open(path); err == nil {
			f.pinned = append(f.pinned, d)
		}
	}
	for _, d := range old {
		d.Close()
	}
}

// locate calls at for each directory to watch for a path: its nearest existing ancestor, the path itself if it is a directory, and
// the target's directory if it is a link.
func (f *files) locate(path, name string, at func(dir, entry, name string, step bool)) {
	parent, entry, step := filepath.Dir(path), filepath.Base(path), false
	for !isDir(parent) && len(parent) > len(f.root) {
		parent, entry, step = filepath.Dir(parent), filepath.Base(parent), true
	}
	at(parent, entry, name, step)
	// The path's directory is missing, so only the ancestor can be watched.
	if step {
		return
	}
	info, err := os.Lstat(path)
	switch {
	// The path is missing or unreadable. The watch on its directory reports when it appears.
	case err != nil:
	case info.IsDir():
		at(path, "", name, false)
	case info.Mode()&fs.ModeSymlink != 0:
		if target, err := filepath.EvalSymlinks(path); err == nil {
			at(filepath.Dir(target), filepath.Base(target), name, false)
		}
	}
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func addWatch(notify *os.File, path string) (wd int32, err error) {
	raw, err := notify.SyscallConn()
	if err != nil {
		return 0, err
	}
	if controlled := raw.Control(func(fd uintptr) {
		var n int
		n, err = unix.InotifyAddWatch(int(fd), path, events)
		wd = int32(n)
	}); controlled != nil {
		return 0, controlled
	}
	return wd, err
}

// removeWatch ignores errors: the kernel has already removed the watch of a deleted directory.
func removeWatch(notify *os.File, wd int32) {
	if raw, err := notify.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _, _ = unix.InotifyRmWatch(int(fd), uint32(wd)) })
	}
}
