package download

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"sync"
)

// The modes of entries for which a zip has no Unix mode.
const (
	plainFileMode fs.FileMode = 0o644
	plainDirMode  fs.FileMode = 0o755
)

var tarURL = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\.(tar(\.\w+)?|tgz|txz|tzst)($|[?#])`) })

// hasGuessedModes reports whether an agent of 0.2.0 or earlier unpacked the download from a zip without Unix modes. Its note does not name
// the format, and the archive may be gone from its URLs. But all files of such a tree got 0666, 0444 or no permission.
func (d *download) hasGuessedModes(n *note) bool {
	if !d.installed(n) || !n.Tree || n.Modes || slices.ContainsFunc(d.want.Urls, tarURL().MatchString) {
		return false
	}
	wrong := false
	for _, e := range n.Entries {
		switch perm := e.Mode & 0o777; {
		case e.directory(), e.regular() && perm == 0o444:
		case e.regular() && (perm == 0o666 || perm == 0):
			wrong = true
		default:
			return false
		}
	}
	return wrong
}

// correctModes gives such a tree the modes that it would get today, and reports whether it did. It keeps every inode, so that no service
// restarts, and leaves added files alone.
func (d *download) correctModes(dir *os.Root, base string) (bool, error) {
	n, err := d.currentNote()
	if err != nil || !d.hasGuessedModes(n) {
		return false, err
	}
	if info, err := dir.Lstat(base); err != nil || !info.IsDir() {
		return false, nil
	}
	corrected := *n
	corrected.Modes, corrected.Entries = true, slices.Clone(n.Entries)
	for i, e := range corrected.Entries {
		if e.regular() {
			corrected.Entries[i].Mode = e.kind() | uint32(plainFileMode)
		} else if e.Name != "." {
			corrected.Entries[i].Mode = e.kind() | uint32(plainDirMode)
		}
	}
	wanted := byName(corrected.Entries)
	live, err := list(dir, base, func(name string) bool { return !has(wanted, name) || d.nested.cover(name) })
	if err != nil {
		return false, err
	}
	tree, err := dir.OpenRoot(base)
	if err != nil {
		return false, err
	}
	defer tree.Close()
	// Each directory precedes its contents, so nobody else can exchange an entry any more when it is reached.
	for _, e := range live[1:] {
		if want := wanted[e.Name]; want.kind() == e.kind() && want.Mode != e.Mode {
			if err := tree.Chmod(e.Name, fs.FileMode(want.Mode).Perm()); err != nil {
				return false, err
			}
		}
	}
	return true, d.save(&corrected)
}
