package conffile

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/linux"
)

// StateDir holds the agent's persistent state.
const StateDir = "/var/lib/provisionr-agent"

// Set is a group of configuration files that one program reads, and that take effect when the program reloads.
type Set struct {
	host          *host.Host
	files         []File
	pendingMarker string
}

// NewSet creates a set of files. program names their reader, such as "resolver". It is used to name the marker file of [Set.Apply].
func NewSet(h *host.Host, program string, files ...File) *Set {
	return &Set{host: h, files: files, pendingMarker: StateDir + "/" + program + ".pending"}
}

// Check returns what is different in any of the files, or "".
func (s *Set) Check() (string, error) {
	diff, err := CheckAll(s.host, s.files...)
	if err == nil && len(s.files) > 0 && s.reloadPending() {
		diff = textdiff.Join(diff, "the last change of "+s.files[0].Path+" is not in effect yet")
	}
	return diff, err
}

// Apply writes the files that differ and then calls reload, which may be nil. A marker on disk makes Check report a difference until
// the reload has succeeded, even after a crash.
func (s *Set) Apply(reload func() error) error {
	var differ []File
	for i := range s.files {
		d, err := Check(s.host, &s.files[i])
		if err != nil {
			return err
		}
		if d != "" {
			differ = append(differ, s.files[i])
		}
	}
	if len(differ) == 0 && !s.reloadPending() {
		return nil
	}
	if reload == nil {
		return ApplyAll(s.host, differ...)
	}
	if err := Apply(s.host, &File{Path: s.pendingMarker, Mode: 0o600}); err != nil {
		return err
	}
	if err := ApplyAll(s.host, differ...); err != nil {
		return err
	}
	if err := reload(); err != nil {
		return err
	}
	return Remove(s.host, s.pendingMarker)
}

func (s *Set) reloadPending() bool { return Exists(s.host, s.pendingMarker) }

// CheckAll returns what is different in any of the files, or "".
func CheckAll(h *host.Host, files ...File) (_ string, err error) {
	diffs := make([]string, len(files))
	for i := range files {
		if diffs[i], err = Check(h, &files[i]); err != nil {
			return "", err
		}
	}
	return textdiff.Join(diffs...), nil
}

// ApplyAll applies files in order, up to the first failure.
func ApplyAll(h *host.Host, files ...File) error {
	for i := range files {
		if err := Apply(h, &files[i]); err != nil {
			return err
		}
	}
	return nil
}

// Exists reports whether a path exists. It is true for a dangling symbolic link.
func Exists(h *host.Host, name string) bool {
	_, err := Stat(h, name)
	return err == nil
}

// List returns the names of the files in a directory that match a pattern of path.Match, in order. A missing directory has none.
func List(h *host.Host, dir, pattern string) ([]string, error) {
	return list(h, dir, pattern, func(e fs.DirEntry) bool { return !e.IsDir() })
}

// Regular is like List, but returns only regular files.
func Regular(h *host.Host, dir, pattern string) ([]string, error) {
	return list(h, dir, pattern, func(e fs.DirEntry) bool { return e.Type().IsRegular() })
}

// Dirs is like List, but returns directories.
func Dirs(h *host.Host, dir, pattern string) ([]string, error) {
	return list(h, dir, pattern, fs.DirEntry.IsDir)
}

func list(h *host.Host, dir, pattern string, include func(fs.DirEntry) bool) ([]string, error) {
	entries, err := readDir(h, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if ok, err := path.Match(pattern, e.Name()); err == nil && ok && include(e) {
			names = append(names, e.Name())
		}
	}
	slices.Sort(names)
	return names, nil
}

// readDir returns a directory's entries in no particular order.
func readDir(h *host.Host, name string) ([]fs.DirEntry, error) {
	dir, err := OpenDir(h, name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.ReadDir(-1)
}

// Stat returns the status of a path without following a final link.
func Stat(h *host.Host, name string) (syscall.Stat_t, error) {
	var st syscall.Stat_t
	if path.Clean("/"+name) == "/" {
		err := syscall.Stat(h.Root, &st)
		return st, err
	}
	if f, err := h.OpenDirect(name, linux.O_PATH|unix.O_NOFOLLOW); err == nil {
		defer f.Close()
		err = syscall.Fstat(int(f.Fd()), &st)
		return st, err
	} else if errors.Is(err, fs.ErrNotExist) {
		return st, err
	}
	dir, _, info, err := lookup(h, name)
	defer closeDir(dir)
	if err != nil {
		return st, err
	}
	if info == nil {
		return st, &fs.PathError{Op: "stat", Path: name, Err: fs.ErrNotExist}
	}
	return *statOf(info), nil
}

func statOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }

// IsLink reports whether a path is a symbolic link.
func IsLink(h *host.Host, name string) bool {
	st, err := Stat(h, name)
	return err == nil && st.Mode&syscall.S_IFMT == syscall.S_IFLNK
}
