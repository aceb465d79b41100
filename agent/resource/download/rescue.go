package download

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/errs"
)

// addedSuffix and eight random letters name the directory beside the target that keeps files added to an earlier tree.
const addedSuffix = ".added-"

// exchange records the replacement of a tree, so that it can be finished after a crash or an error.
type exchange struct {
	// Aside is the directory beside the target that holds first the new tree and then the old one. Its name is not a temporary one,
	// which clean would delete.
	Aside string `json:"aside"`
	// Fingerprint is that of the new tree.
	Fingerprint string `json:"fingerprint"`
}

// fingerprint returns a hash of the names, sizes, times and attributes in a tree.
func fingerprint(dir *os.Root, name string) (string, error) {
	entries, err := list(dir, name, nil)
	sum := sha256.New()
	for _, e := range entries {
		fmt.Fprintf(sum, "%#v\n", e)
	}
	return hex.EncodeToString(sum.Sum(nil)), err
}

// beginExchange records an exchange, and moves the new tree to the name that it returns.
func (d *download) beginExchange(dir *os.Root, fresh, base string, n note) (aside string, err error) {
	n.Exchange = &exchange{Aside: base + addedSuffix + rand.Text()[:8]}
	if n.Exchange.Fingerprint, err = fingerprint(dir, fresh); err != nil {
		return "", err
	}
	if err := d.save(&n); err != nil {
		return "", err
	}
	return n.Exchange.Aside, dir.Rename(fresh, n.Exchange.Aside)
}

// finishExchange disposes of the tree that a recorded exchange left beside the target, if any.
func (d *download) finishExchange(dir *os.Root, base string) error {
	n, err := d.currentNote()
	if err != nil || n == nil || n.Exchange == nil {
		return err
	}
	aside := n.Exchange.Aside
	if sum, failed := fingerprint(dir, aside); failed == nil && sum == n.Exchange.Fingerprint {
		// Half of the new tree would be taken for the old one, so it gets a temporary name first.
		unused := tempName(base, "new")
		err = errors.Join(dir.Rename(aside, unused), dir.RemoveAll(unused))
	} else if _, failed := dir.Lstat(aside); !errors.Is(failed, fs.ErrNotExist) {
		err = d.rescue(dir, aside, base, n.Entries)
	}
	if err != nil {
		return errs.New(errs.Conflict, "cannot empty %s: %w", path.Join(path.Dir(d.want.Path), aside), err).
			WithHint("move what you need from there to %s, and delete the rest", d.want.Path)
	}
	finished := *n
	finished.Exchange = nil
	return d.save(&finished)
}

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
