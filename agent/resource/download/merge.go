package download

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/linux"
)

// merge moves a newly unpacked archive (fresh) into the installed directory (tree), entry by entry. Swapping the two directories would
// take a running service's working directory and data away. Files that others have changed are moved aside, not overwritten. Every step
// is idempotent, so the next attempt finishes an interrupted merge.
type merge struct {
	fresh, tree *os.Root
	aside       *aside
	nested      nestedPaths
	// archived has the entries of the previously installed archive. onDisk has the current state of the paths of either archive, and
	// open the files that a process is writing.
	archived, onDisk map[string]entry
	open             map[string]starts.Writer
	// repair means that the archive is the same. Intact files then keep their inodes, so that no service restarts for them.
	repair bool
}

// mergeTree merges the directory fresh, which has the entries, into base. It updates the times of entries that it leaves in place.
func (d *download) mergeTree(dir *os.Root, fresh, base string, n *installRecord, entries []entry) (err error) {
	m := &merge{
		aside: &aside{dir: dir, base: base}, nested: d.nested, archived: byName(n.Entries),
		open: starts.Writers(d.host, d.want.Path), repair: d.installed(n),
	}
	wanted := byName(entries)
	live, err := listWithSums(dir, base, func(name string) bool { return !has(m.archived, name) && !has(wanted, name) })
	if err != nil {
		return err
	}
	m.onDisk = byName(live)
	if m.fresh, err = dir.OpenRoot(fresh); err != nil {
		return err
	}
	defer m.fresh.Close()
	if m.tree, err = dir.OpenRoot(base); err != nil {
		return err
	}
	defer m.tree.Close()
	m.removeObsolete(live, wanted)
	if err := m.installAll(entries); err != nil {
		return err
	}
	top, err := m.tree.Open(".")
	if err != nil {
		return err
	}
	return errors.Join(linux.Syncfs(int(top.Fd())), top.Close())
}

// disposable reports whether an entry still has the installed archive's content and no process is writing it.
func (m *merge) disposable(e entry) bool {
	return e.sameContent(m.archived[e.Name]) && !has(m.open, e.Name)
}

// removeObsolete removes the entries that the new archive lacks, unless they were modified after their installation.
func (m *merge) removeObsolete(live []entry, wanted map[string]entry) {
	for _, e := range slices.Backward(live) {
		listed := e.directory() && m.nested.cover(e.Name)
		// Leave an entry that the new archive also has, a directory that the manifest lists, and anything modified or being written.
		if wanted[e.Name].kind() == e.kind() || listed || !m.disposable(e) {
			continue
		}
		// This fails for a directory that still holds something, as intended.
		if m.tree.Remove(e.Name) == nil {
			delete(m.onDisk, e.Name)
		}
	}
}

// installAll installs the entries, of which each directory precedes its contents.
func (m *merge) installAll(entries []entry) error {
	donePrefix := "/" // the prefix of entries that were dealt with along with their directory
	for i := range entries {
		e := &entries[i]
		if strings.HasPrefix(e.Name, donePrefix) {
			continue
		}
		var err error
		if e.directory() && m.onDisk[e.Name].kind() == e.kind() {
			err = m.restoreDirectory(*e)
		} else {
			donePrefix, err = e.Name+"/", m.install(e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// restoreDirectory gives an existing directory the archive's owner and mode, unless the manifest lists it.
func (m *merge) restoreDirectory(e entry) error {
	if m.onDisk[e.Name] == e || m.nested.cover(e.Name) {
		return nil
	}
	f, err := m.tree.OpenFile(e.Name, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Chown(int(e.UID), int(e.GID)), f.Chmod(conffile.Mode(e.Mode)), f.Close())
}

// install puts a file, a link or a whole directory in its place.
func (m *merge) install(e *entry) error {
	now, exists := m.onDisk[e.Name]
	intact := now.sameContent(*e) && now.Mode == e.Mode && now.UID == e.UID && now.GID == e.GID
	inUse := has(m.open, e.Name)
	switch {
	case !exists: // Nothing is in the way.
	case intact && (m.repair || inUse): // Keep the identical file and its inode.
		e.Time = now.Time
		return nil
	case !now.directory() && m.disposable(now), now.sameContent(*e) && !inUse: // Overwriting loses nothing.
	case m.nested.cover(e.Name): // Another entry of the manifest manages this path.
		return nil
	default: // Somebody else wrote this, so preserve it.
		if err := m.aside.take(m.tree, e.Name); err != nil {
			return err
		}
	}
	return move(m.fresh, m.tree, e.Name)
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
	defer target.Close()
	if err := unix.Renameat(int(source.Fd()), base, int(target.Fd()), base); err != nil {
		return &fs.PathError{Op: "move", Path: name, Err: err}
	}
	return nil
}
