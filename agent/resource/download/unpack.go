package download

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/internal/errs"
)

// unpack extracts a verified archive into a new directory and installs that. It returns the archive's entries.
func (d *download) unpack(ctx context.Context, dir *os.Root, base, part string, own host.Owner) (entries []entry, err error) {
	fresh := tempName(base, "new")
	if err := dir.Mkdir(fresh, 0o700); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.RemoveAll(fresh)) }()
	if err := d.extractInto(ctx, dir, fresh, base, part, own); err != nil {
		return nil, err
	}
	if entries, err = listWithSums(dir, fresh, nil); err != nil {
		return nil, err
	}
	if err := d.replaceTree(dir, fresh, base, entries); err != nil {
		return nil, err
	}
	return entries, dir.Remove(part)
}

// tempName returns a new name beside the target that clean recognizes.
func tempName(base, extension string) string {
	return "." + base + "." + rand.Text()[:8] + "." + extension
}

// replaceTree puts a new tree in the target's place.
func (d *download) replaceTree(dir *os.Root, fresh, base string, entries []entry) error {
	n, err := d.currentNote()
	if err == nil && n == nil {
		err = d.claim(dir, base)
	}
	if err != nil {
		return err
	}
	if n == nil {
		return swap(dir, fresh, base)
	}
	if info, err := dir.Lstat(base); err == nil && info.IsDir() {
		return d.mergeTree(dir, fresh, base, n, entries)
	}
	if err := keepRewritten(dir, base, n); err != nil {
		return err
	}
	return swap(dir, fresh, base)
}

// claim records ownership before the directory is moved into place, because a directory without a note is never replaced.
func (d *download) claim(dir *os.Root, base string) error {
	empty, err := isEmpty(dir, base)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case !empty:
		return errs.New(errs.Conflict, "cannot replace %s: something else has created it in the meantime", d.want.Path)
	}
	return d.save(&note{Path: d.want.Path, Tree: true})
}

// extractInto unpacks into the directory, and makes it durable.
func (d *download) extractInto(ctx context.Context, dir *os.Root, fresh, base, part string, own host.Owner) error {
	root, err := dir.OpenRoot(fresh)
	if err != nil {
		return err
	}
	defer root.Close()
	t := &tree{root: root, strip: int(d.want.Strip), bytesLeft: d.limits.bytes, owner: own}
	f, kind, err := d.archive(ctx, dir, base, part)
	if err != nil {
		return err
	}
	err = errors.Join(t.extract(ctx, f, kind), f.Close())
	if err != nil {
		return err
	}
	top, err := root.Open(".")
	if err != nil {
		return err
	}
	return errors.Join(top.Chown(own.UID, own.GID), top.Chmod(d.mode()), unix.Syncfs(int(top.Fd())), top.Close())
}

// archive opens the archive and returns its format. It first decompresses xz and zstd into an unlinked file.
func (d *download) archive(ctx context.Context, dir *os.Root, base, part string) (*os.File, string, error) {
	f, err := dir.Open(part)
	if err != nil {
		return nil, "", err
	}
	first, err := head(f)
	if err != nil {
		return nil, "", errors.Join(err, f.Close())
	}
	kind := kindOf(first)
	if kind != "xz" && kind != "zstd" {
		return f, kind, nil
	}
	plain := tempName(base, "tar")
	out, err := dir.OpenFile(plain, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, "", errors.Join(err, f.Close())
	}
	defer f.Close()
	// The program gets both files by descriptor, so that a user who can write to a parent directory cannot substitute others.
	if err := dir.Remove(plain); err != nil {
		return nil, "", errors.Join(err, out.Close())
	}
	descriptor := func(f *os.File) string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()) }
	// ulimit bounds the output, in blocks of 512 bytes.
	script := fmt.Sprintf(`ulimit -f %d; exec %s -dc <"$1" >"$2"`, d.limits.bytes/512, kind)
	r, err := d.host.Commands.Run(ctx, host.Command{Path: "sh", Args: []string{"-c", script, "sh", descriptor(f), descriptor(out)}, Timeout: d.limits.time})
	if err != nil {
		return nil, "", errors.Join(errs.New(errs.Unavailable, "cannot decompress: %w", err), out.Close())
	}
	if r.Exit != 0 {
		e := errs.New(errs.Internal, "cannot decompress with %s: exit %d: %s", kind, r.Exit, command.Tail(r))
		if r.Exit == 127 {
			e = e.WithHint("add package %s to the pool", map[string]string{"xz": "xz-utils", "zstd": "zstd"}[kind])
		}
		return nil, "", errors.Join(e, out.Close())
	}
	return out, "tar", nil
}

// swap atomically exchanges fresh and base, or renames fresh if base does not exist.
func swap(dir *os.Root, fresh, base string) error {
	_, err := dir.Lstat(base)
	if errors.Is(err, fs.ErrNotExist) {
		err = dir.Rename(fresh, base)
	} else if err == nil {
		var f *os.File
		if f, err = dir.Open("."); err == nil {
			err = errors.Join(unix.Renameat2(int(f.Fd()), fresh, int(f.Fd()), base, unix.RENAME_EXCHANGE), f.Close())
		}
	}
	if err != nil {
		return err
	}
	return syncDir(dir)
}

// magic holds the first bytes of each archive format.
var magic = []struct {
	kind  string
	bytes []byte
}{
	{"gzip", []byte{0x1f, 0x8b}}, {"xz", []byte{0xfd, '7', 'z', 'X', 'Z', 0}}, {"zstd", []byte{0x28, 0xb5, 0x2f, 0xfd}}, {"zip", []byte("PK\x03\x04")},
}

func kindOf(head []byte) string {
	for _, m := range magic {
		if bytes.HasPrefix(head, m.bytes) {
			return m.kind
		}
	}
	if len(head) >= 262 && string(head[257:262]) == "ustar" {
		return "tar"
	}
	return ""
}
