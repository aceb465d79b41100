package conffile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
)

// lookup opens a path's directory and calls Lstat on the entry. If that is missing, info is nil and dir may be nil.
func lookup(h *host.Host, name string) (dir *os.Root, base string, info fs.FileInfo, err error) {
	dir, base, err = Parent(h, name, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil, nil
	}
	if err != nil {
		return nil, "", nil, err
	}
	info, err = dir.Lstat(base)
	if errors.Is(err, fs.ErrNotExist) {
		return dir, base, nil, nil
	}
	if err != nil {
		return nil, "", nil, errors.Join(fmt.Errorf("cannot inspect %s: %w", name, err), dir.Close())
	}
	return dir, base, info, nil
}

func closeDir(dir *os.Root) {
	if dir != nil {
		_ = dir.Close()
	}
}

// CheckDir returns how a directory differs from f's Mode (zero means 0755) and Owner, or "". Another type of file is an error.
func CheckDir(h *host.Host, f *File) (string, error) {
	st, err := Stat(h, f.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f.Path + ": directory is missing", nil
	case err != nil:
		return "", err
	case st.Mode&syscall.S_IFMT != syscall.S_IFDIR:
		return "", errs.New(errs.Conflict, "cannot make directory %s: another kind of file is in the way", f.Path)
	}
	return textdiff.Join(f.attributeDiffs(&st, f.dirMode())...), nil
}

// ApplyDir makes a directory, and gives it its mode and owner.
func ApplyDir(h *host.Host, f *File) error {
	dir, base, err := Parent(h, f.Path, true)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Mkdir(base, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot make directory %s: %w", f.Path, err)
	}
	named, err := dir.Lstat(base)
	if err != nil {
		return err
	}
	// Use a handle, because the name could be replaced by a link at any time.
	made, err := dir.OpenRoot(base)
	if err != nil {
		return fmt.Errorf("cannot make directory %s: %w", f.Path, err)
	}
	defer made.Close()
	if opened, err := made.Stat("."); err != nil || !os.SameFile(named, opened) {
		return errors.Join(errs.New(errs.Conflict, "cannot make directory %s: another kind of file is in the way", f.Path), err)
	}
	own := f.owner()
	if err := errors.Join(made.Chown(".", own.UID, own.GID), made.Chmod(".", f.dirMode())); err != nil {
		return fmt.Errorf("cannot change directory %s: %w", f.Path, err)
	}
	return label(h, f.Path)
}

// CheckLink returns how a path differs from a symbolic link to target, or "". A nil owner matches any. A directory is an error.
func CheckLink(h *host.Host, name, target string, owner *host.Owner) (string, error) {
	dir, base, info, err := lookup(h, name)
	defer closeDir(dir)
	switch {
	case err != nil:
		return "", err
	case info == nil:
		return name + ": missing\n+link to " + target, nil
	case info.IsDir():
		return "", errs.New(errs.Conflict, "cannot make link %s: there is a directory", name)
	case info.Mode()&fs.ModeSymlink == 0:
		return name + ": not a symbolic link\n+link to " + target, nil
	}
	now, err := dir.Readlink(base)
	if err != nil {
		return "", fmt.Errorf("cannot read link %s: %w", name, err)
	}
	if now != target {
		return name + ":\n-link to " + now + "\n+link to " + target, nil
	}
	if st := statOf(info); owner != nil && *owner != ownerOf(st) {
		return fmt.Sprintf("%s: owner %d:%d, wanted %d:%d", name, st.Uid, st.Gid, owner.UID, owner.GID), nil
	}
	return "", nil
}

// ApplyLink atomically creates or replaces a symbolic link.
func ApplyLink(h *host.Host, name, target string, owner *host.Owner) error {
	dir, base, err := Parent(h, name, true)
	if err != nil {
		return err
	}
	defer dir.Close()
	temp := "." + base + "." + rand.Text()[:8] + ".tmp"
	if err := dir.Symlink(target, temp); err != nil {
		return fmt.Errorf("cannot make link %s: %w", name, err)
	}
	if owner != nil {
		err = dir.Lchown(temp, owner.UID, owner.GID)
	}
	if err == nil {
		err = dir.Rename(temp, base)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("cannot make link %s: %w", name, err), dir.Remove(temp))
	}
	return label(h, name)
}

// CheckAbsent describes what is at a path that should not exist, or returns "". A non-empty directory is an error.
func CheckAbsent(h *host.Host, name string) (string, error) {
	dir, base, info, err := lookup(h, name)
	defer closeDir(dir)
	switch {
	case err != nil || info == nil:
		return "", err
	case !info.IsDir():
		return name + ": exists, wanted absent", nil
	}
	entries, err := fs.ReadDir(dir.FS(), base)
	if err != nil {
		return "", fmt.Errorf("cannot look into %s: %w", name, err)
	}
	if len(entries) > 0 {
		return "", errs.New(errs.Conflict, "cannot remove %s: it is a directory that is not empty: it has %s", name, entries[0].Name())
	}
	return name + ": directory exists, wanted absent", nil
}

// Save returns a file's current state for Restore.
func Save(h *host.Host, name string) (converge.SavedFile, error) {
	saved := converge.SavedFile{Path: name}
	dir, base, info, err := lookup(h, name)
	defer closeDir(dir)
	switch {
	case err != nil:
		return saved, err
	case info == nil:
		saved.Absent = true
		return saved, nil
	case info.Mode()&fs.ModeSymlink != 0:
		saved.Link, err = dir.Readlink(base)
		return saved, err
	case !info.Mode().IsRegular():
		return saved, errs.New(errs.Conflict, "cannot save %s: not a regular file", name)
	}
	st := statOf(info)
	saved.Mode, saved.UID, saved.GID = unixMode(info.Mode()&^fs.ModeType), int(st.Uid), int(st.Gid)
	saved.Content, err = read(dir, base, name, maxRead)
	return saved, err
}

// SaveAll is Save for several paths.
func SaveAll(h *host.Host, names ...string) (saved []converge.SavedFile, err error) {
	saved = make([]converge.SavedFile, len(names))
	for i, name := range names {
		if saved[i], err = Save(h, name); err != nil {
			return nil, err
		}
	}
	return saved, nil
}

// Restorable reports whether Restore can reproduce the saved file exactly. It cannot if Save truncated the content, or if the mode is
// 0, which Restore would replace with the default mode.
func Restorable(f converge.SavedFile) bool {
	return len(f.Content) <= maxRead && (f.Absent || f.Link != "" || f.Mode != 0)
}

// Restore returns a file to the state that Save recorded.
func Restore(h *host.Host, f converge.SavedFile) error {
	if f.Link != "" {
		return ApplyLink(h, f.Path, f.Link, nil)
	}
	return Apply(h, &File{Path: f.Path, Content: f.Content, Mode: Mode(f.Mode), Owner: &host.Owner{UID: f.UID, GID: f.GID}, Absent: f.Absent})
}
