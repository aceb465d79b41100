package backup

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// minSparse is the smallest file, in bytes, for which running fallocate is worthwhile.
const minSparse = 1 << 20

// restoresSparse reports whether restic can leave holes in files by itself, as it does since 0.15.
func (r *repository) restoresSparse(ctx context.Context) bool {
	var help strings.Builder
	return r.run(ctx, nil, &help, "restore", "--help") == nil && strings.Contains(help.String(), "--sparse")
}

// digHoles frees the blocks of zeros in the large files of a directory. A snapshot does not say which files were sparse.
func digHoles(ctx context.Context, dir string) error {
	return filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil || !info.Mode().IsRegular() || info.Size() < minSparse {
			return err
		}
		if _, err := unix.Getxattr(name, "security.capability", nil); err == nil {
			return nil // The kernel would take the program's capabilities away.
		}
		err = wait(ctx, command(ctx, nil, "fallocate", "--dig-holes", name))
		// In a container, a change of the content clears the set-ID bits.
		return cmp.Or(wrapError("fallocate", err), os.Chmod(name, info.Mode()), os.Chtimes(name, time.Time{}, info.ModTime()))
	})
}
