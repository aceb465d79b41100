package conffile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// KeptDir contains backups of the files that the agent replaced: the original /etc/motd is stored as etc/motd~. An entry may also
	// be a placeholder: a symbolic link to "nothing" if the path did not exist, or to "unknown" if its original was not recorded.
	KeptDir         = StateDir + "/before"
	noOriginal      = "nothing"
	unknownOriginal = "unknown"
	// maxCopy bounds an original that must be copied because KeptDir is on another file system. Others are hard-linked.
	maxCopy = 64 << 20
	// managedHeader starts the files that the agent wrote. Such a file is never backed up as an original.
	managedHeader = "# Managed by provisionr-agent"
)

// KeptPath returns the entry of KeptDir for a path.
func KeptPath(name string) string { return KeptDir + path.Clean("/"+name) + "~" }

// Keep backs up the original at a path, or records that there is none. Later calls do nothing.
func Keep(h *host.Host, name string) error {
	dir, base, info, err := lookup(h, name)
	defer closeDir(dir)
	if err != nil {
		return err
	}
	if info != nil && !info.Mode().IsRegular() && info.Mode()&fs.ModeSymlink == 0 {
		return nil // Only regular files and symbolic links are backed up.
	}
	if Exists(h, KeptPath(name)) {
		return nil
	}
	if info != nil && info.Mode().IsRegular() {
		head, err := read(dir, base, name, int64(len(managedHeader))-1)
		if err != nil {
			return err
		}
		// The agent wrote this file itself, so record that there is no original.
		if string(head) == managedHeader {
			info = nil
		}
	}
	if err := writeBackup(h, dir, base, info, KeptPath(name)); err != nil {
		return fmt.Errorf("cannot back up %s: %w", name, err)
	}
	return nil
}

// writeBackup hard-links or copies the file base in dir to backupPath. If info is nil, it writes the noOriginal placeholder instead.
func writeBackup(h *host.Host, dir *os.Root, base string, info fs.FileInfo, backupPath string) error {
	// Only root may enter, because an original may have been protected by its directory's mode.
	if err := h.MkdirAll(KeptDir, 0o700); err != nil {
		return err
	}
	to, kept, err := Parent(h, backupPath, true)
	if err != nil {
		return err
	}
	defer to.Close()
	if info == nil {
		return to.Symlink(noOriginal, kept)
	}
	// Prefer a hard link. If that fails, for example across file systems, make a copy.
	if err := link(dir, base, to, kept); err == nil {
		return nil
	}
	if info.Mode()&fs.ModeSymlink != 0 {
		target, err := dir.Readlink(base)
		if err != nil {
			return err
		}
		return to.Symlink(target, kept)
	}
	if info.Size() > maxCopy {
		return errs.New(errs.Conflict, "it has %d MiB, more than the %d that are copied to %s", info.Size()>>20, maxCopy>>20, KeptDir).
			WithHint("move it away on the machine")
	}
	return copyFile(dir, base, info, to, kept)
}

// link creates a hard link.
func link(dir *os.Root, base string, to *os.Root, name string) error {
	return withDirFDs(dir, to, func(from, there int) error { return unix.Linkat(from, base, there, name, 0) })
}

// StatOriginal returns the status of a path's original: the backup, or the file itself if the agent never changed it. If there was no
// original, the error is fs.ErrNotExist.
func StatOriginal(h *host.Host, name string) (syscall.Stat_t, error) {
	kept := KeptPath(name)
	st, err := Stat(h, kept)
	if errors.Is(err, fs.ErrNotExist) {
		return Stat(h, name)
	}
	if err == nil && isPlaceholder(h, kept, &st) {
		err = &fs.PathError{Op: "stat", Path: name, Err: fs.ErrNotExist}
	}
	return st, err
}

func isPlaceholder(h *host.Host, kept string, st *syscall.Stat_t) bool {
	if st.Mode&syscall.S_IFMT != syscall.S_IFLNK {
		return false
	}
	was, err := Save(h, kept)
	return err == nil && (was.Link == noOriginal || was.Link == unknownOriginal)
}

// HasBackup reports whether a path's original has been backed up.
func HasBackup(h *host.Host, name string) bool {
	kept := KeptPath(name)
	st, err := Stat(h, kept)
	return err == nil && !isPlaceholder(h, kept, &st)
}

// Original returns where a path's original is: in its backup, or else at the path.
func Original(h *host.Host, name string) string {
	if HasBackup(h, name) {
		return KeptPath(name)
	}
	return name
}

// Forget deletes a path's backup or placeholder, so that GiveBack will leave the path unchanged.
func Forget(h *host.Host, name string) error { return Remove(h, KeptPath(name)) }

// Replaced returns the names in a directory for which KeptDir has an entry.
func Replaced(h *host.Host, dir string) ([]string, error) {
	names, err := List(h, KeptDir+dir, "*~")
	for i, name := range names {
		names[i] = strings.TrimSuffix(name, "~")
	}
	return names, err
}

// MarkCreated records that a path has no original, so GiveBack will remove it.
func MarkCreated(h *host.Host, name string) error { return writePlaceholder(h, name, noOriginal) }

// MarkOriginalUnknown records that a path's original is unknown, so GiveBack will leave it.
func MarkOriginalUnknown(h *host.Host, name string) error {
	return writePlaceholder(h, name, unknownOriginal)
}

func writePlaceholder(h *host.Host, name, placeholder string) error {
	if Exists(h, KeptPath(name)) {
		return nil
	}
	return ApplyLink(h, KeptPath(name), placeholder, nil)
}

// GiveBack restores a path's original, or removes the path if there was none. It leaves a non-empty directory, and a file whose
// original is unknown.
func GiveBack(h *host.Host, name string) error {
	kept := KeptPath(name)
	was, err := Save(h, kept)
	if err == nil && was.Link == unknownOriginal {
		return Remove(h, kept)
	}
	if !Exists(h, kept) {
		return nil
	}
	if back, err := restoreBackup(h, name); back || err != nil {
		return err
	}
	dir, base, info, err := lookup(h, name)
	defer closeDir(dir)
	if err != nil || info == nil {
		return err
	}
	if err := dir.Remove(base); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTEMPTY) {
		return fmt.Errorf("cannot remove %s: %w", name, err)
	}
	return nil
}

// DescribeGiveBack describes what GiveBack would do at a path, or returns "" for nothing.
func DescribeGiveBack(h *host.Host, name string) string {
	kept := KeptPath(name)
	st, err := Stat(h, kept)
	switch {
	case err != nil:
		return ""
	case !isPlaceholder(h, kept, &st):
		return "the original is restored"
	}
	if was, err := Save(h, kept); err != nil || was.Link == unknownOriginal {
		return "it stays: the original is unknown"
	}
	now, err := Stat(h, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// The record must still be dropped, or a later file at this path would be removed.
		return "it is already absent"
	case err == nil && now.Mode&syscall.S_IFMT == syscall.S_IFDIR:
		if list, err := readDir(h, name); err != nil || len(list) > 0 {
			return "it stays, with its contents"
		}
	}
	return "it is removed"
}

// restoreBackup restores a file's original and reports whether there was one.
func restoreBackup(h *host.Host, name string) (bool, error) {
	kept := KeptPath(name)
	st, err := Stat(h, kept)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	hasOriginal := !isPlaceholder(h, kept, &st)
	if hasOriginal {
		if err := move(h, kept, name); err != nil {
			return false, fmt.Errorf("cannot restore %s: %w", name, err)
		}
	}
	return hasOriginal, Remove(h, kept)
}

// move renames a backup to its original path, or copies it across file systems.
func move(h *host.Host, kept, name string) error {
	from, base, err := Parent(h, kept, false)
	if err != nil {
		return err
	}
	defer from.Close()
	to, place, err := Parent(h, name, true)
	if err != nil {
		return err
	}
	defer to.Close()
	if err := rename(from, base, to, place); !errors.Is(err, syscall.EXDEV) {
		return err
	}
	info, err := from.Lstat(base)
	if err != nil {
		return err
	}
	if info.Mode()&fs.ModeSymlink != 0 {
		target, err := from.Readlink(base)
		if err != nil {
			return err
		}
		return ApplyLink(h, name, target, nil)
	}
	if err := copyFile(from, base, info, to, place); err != nil {
		return err
	}
	return label(h, name)
}

func rename(from *os.Root, base string, to *os.Root, place string) error {
	return withDirFDs(from, to, func(old, new int) error { return unix.Renameat(old, base, new, place) })
}

// withDirFDs calls do with the descriptors of two directories.
func withDirFDs(from, to *os.Root, do func(from, to int) error) error {
	old, err := from.Open(".")
	if err != nil {
		return err
	}
	defer old.Close()
	there, err := to.Open(".")
	if err != nil {
		return err
	}
	defer there.Close()
	return do(int(old.Fd()), int(there.Fd()))
}

// copyFile copies a file of at most maxCopy bytes, with its mode and owner.
func copyFile(from *os.Root, base string, info fs.FileInfo, to *os.Root, place string) error {
	content, err := read(from, base, base, maxCopy)
	if err != nil {
		return err
	}
	return host.WriteFile(to, place, content, host.Attributes{Mode: info.Mode() &^ fs.ModeType, Owner: new(ownerOf(statOf(info)))})
}
