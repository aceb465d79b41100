package download

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"
)

// addedSuffix and eight random letters name the directory beside the target that keeps files added to an earlier tree.
const addedSuffix = ".added-"

// rescue empties a replaced tree without losing what others put into it. Paths that the manifest lists move to the new tree, and the
// archive's own entries are deleted. If anything else is left, the old directory stays.
func (d *download) rescue(dir *os.Root, old, base string, archived []entry) error {
	from, err := dir.OpenRoot(old)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := dir.OpenRoot(base)
	if err != nil {
		return err
	}
	defer to.Close()
	if err := d.moveListed(from, to, archived); err != nil {
		return err
	}
	// Remove fails on entries that are gone and on directories that still hold something, as intended.
	for _, e := range slices.Backward(archived) {
		_ = from.Remove(e.Name)
	}
	for _, name := range d.nested {
		for ; name != "."; name = path.Dir(name) {
			_ = from.Remove(name)
		}
	}
	_ = dir.Remove(old)
	return nil
}

// moveListed moves whatever was added or written at or below the listed paths.
func (d *download) moveListed(from, to *os.Root, archived []entry) error {
	original := make(map[string]entry, len(archived))
	for _, e := range archived {
		original[e.Name] = e
	}
	return fs.WalkDir(from.FS(), ".", func(name string, found fs.DirEntry, err error) error {
		if err != nil || !d.nested.cover(name) {
			return err
		}
		info, err := found.Info()
		if e, known := original[name]; err != nil || known && (!info.Mode().IsRegular() || e.Size == info.Size() && e.Time == info.ModTime().UnixNano()) {
			return err
		}
		if _, err := to.Lstat(name); err == nil && info.IsDir() {
			return nil // Merge it entry by entry.
		}
		if err := move(from, to, name); err != nil || !info.IsDir() {
			return err
		}
		return fs.SkipDir
	})
}

// move renames an entry from one tree to the same place in another. Links cannot lead it out of either.
func move(from, to *os.Root, name string) error {
	parent, base := path.Dir(name), path.Base(name)
	if err := to.MkdirAll(parent, 0o755); err != nil {
		return err
	}
	source, err := from.OpenFile(parent, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := to.OpenFile(parent, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Renameat(int(source.Fd()), base, int(target.Fd()), base), target.Close())
}
