package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
)

// store is a collection of named files. A name may begin with a folder.
type store interface {
	// put is atomic: a partly written file never appears under its name.
	put(ctx context.Context, name string, data []byte) error
	open(ctx context.Context, name string) (io.ReadCloser, error)
	list(ctx context.Context, prefix string) ([]string, error)
	remove(ctx context.Context, name string) error
}

// parseDestination returns the store for a directory path or an s3:// URL. It does no I/O, so that an unreachable store never keeps a
// server from starting.
func parseDestination(destination string) (store, error) {
	if filepath.IsAbs(destination) {
		return directory(destination), nil
	}
	if b, ok := parseBucket(destination); ok {
		return b, nil
	}
	// The destination is not quoted because a URL could hold a password.
	return nil, errs.New(errs.Invalid, "cannot use the backup destination").
		WithHint("give --backup-to an absolute path or s3://BUCKET[/PREFIX][?region=REGION&endpoint=https://HOST]; PREFIX may have letters, digits and _./-")
}

// directory is a store in the file system. It is created by the first backup.
type directory string

func (d directory) put(_ context.Context, name string, data []byte) error {
	if err := os.MkdirAll(filepath.Join(string(d), filepath.Dir(name)), 0o700); err != nil {
		return err
	}
	return pki.WriteFile(filepath.Join(string(d), name), data)
}

func (d directory) open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(string(d), name))
}

func (d directory) list(_ context.Context, prefix string) (names []string, err error) {
	folder, prefix := filepath.Split(prefix)
	entries, err := os.ReadDir(filepath.Join(string(d), folder))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) {
			names = append(names, folder+e.Name())
		}
	}
	return names, err
}

func (d directory) remove(_ context.Context, name string) error {
	return os.Remove(filepath.Join(string(d), name))
}
