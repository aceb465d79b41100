package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/linux"
)

// workPrefix begins the name of a restore's directory.
const workPrefix = ".provisionr-restore-"

// place is a path that a restore replaces, and a directory on the same file system. A dump without paths has only the latter.
type place struct{ Path, Work string }

func (p place) fetched(name string) string { return filepath.Join(p.Work, "fetched", name) }
func (p place) aside() string              { return filepath.Join(p.Work, "replaced") }
func (p place) rejected() string           { return filepath.Join(p.Work, "rejected") }

// marker exists while the path is in pieces. Unlike the journal, it reaches the slot's next machine with a kept disk.
func (p place) marker() string { return filepath.Join(p.Work, "unfinished") }

// markers returns those of all restores of a path.
func markers(path string) []string {
	found, _ := filepath.Glob(place{Work: filepath.Join(workParent(path), workPrefix+"*")}.marker()) // Paths have no patterns.
	return found
}

// workParent returns the directory beside a path or, if that is a mount point, the path itself.
func workParent(path string) string {
	if slices.Contains(mounted(), resolved(path)) {
		return path
	}
	return filepath.Dir(path)
}

// move moves the data between the path and the work directory, and can be repeated. Of a mount point it moves the entries.
func (p place) move(ctx context.Context, from, to string) error {
	if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if filepath.Dir(p.Work) != p.Path {
		return p.rename(ctx, from, to)
	}
	entries, err := os.ReadDir(from)
	err = cmp.Or(err, makeLike(to, from))
	for _, e := range entries {
		if err == nil && !notData(e.Name()) {
			err = p.rename(ctx, filepath.Join(from, e.Name()), filepath.Join(to, e.Name()))
		}
	}
	return err
}

// rename overwrites nothing. If a boot in between has made a path again, that gets another name. mv also copies what an overlay file
// system cannot rename.
func (p place) rename(ctx context.Context, from, to string) error {
	if _, err := os.Lstat(to); err == nil && within(to, p.aside()) {
		to = filepath.Join(p.Work, "later-"+filepath.Base(from))
	}
	if linux.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, linux.RENAME_NOREPLACE) == nil {
		return nil
	}
	if said, err := exec.CommandContext(ctx, "mv", "-T", "--backup=numbered", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("cannot move %s (%w): %s", from, err, strings.TrimSpace(string(said)))
	}
	return nil
}

// makeLike makes a directory with the owner and mode of another, if that is one.
func makeLike(dir, other string) error {
	info, err := os.Lstat(other)
	if err != nil || !info.IsDir() {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return cmp.Or(os.MkdirAll(dir, 0o700), os.Lchown(dir, int(owner.Uid), int(owner.Gid)), os.Chmod(dir, info.Mode()))
}

// flush puts the place's file system on disk.
func (p place) flush() error {
	f, err := os.Open(p.Work)
	if err != nil {
		return err
	}
	defer f.Close()
	return linux.Syncfs(int(f.Fd()))
}
