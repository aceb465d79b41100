package lock

import (
	"bytes"
	"context"
	"crypto/sha512"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Files is the servers' content-addressed storage for locked packages. Files are identified by their SHA-256.
type Files interface {
	Open(ctx context.Context, sha256 []byte) (*os.File, error)
	Put(ctx context.Context, content io.Reader) (sha256 []byte, size int64, err error)
	// Replicate returns once a majority of the servers has the files.
	Replicate(ctx context.Context, digests [][]byte) error
}

// store reads, checks and writes the files of package locks. A package lock lists the exact files that a pool's machines install.
type store struct{ Files }

// read returns the content of a file. Content beyond maxSigned bytes is truncated, so that an oversized file fails verification.
func (s store) read(ctx context.Context, digest []byte) ([]byte, error) {
	f, err := s.Open(ctx, digest)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxSigned))
}

func (s store) write(ctx context.Context, content []byte) (*provisionrv1.LockedFile, error) {
	digest, size, err := s.Put(ctx, bytes.NewReader(content))
	return &provisionrv1.LockedFile{Sha256: digest, Size: size}, err
}

// stat returns the digest and size of a stored file.
func (s store) stat(ctx context.Context, digest []byte) (*provisionrv1.LockedFile, error) {
	f, err := s.Open(ctx, digest)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	return &provisionrv1.LockedFile{Sha256: digest, Size: size}, err
}

// hasMissingFile reports whether one of a lock's files is missing from all servers. This happens if the cluster's state was restored
// from a backup without the package files.
func (s store) hasMissingFile(ctx context.Context, lock *provisionrv1.PackageLock) bool {
	for f := range state.LockFiles(lock) {
		if _, err := s.stat(ctx, f.Sha256); err != nil {
			return errs.Is(err, errs.NotFound)
		}
	}
	return false
}

// findDownloads matches stored files to the downloads that the pool's manifest requests by checksum (in.downloads). It returns the
// matching files by that checksum, which has the form "sha256:HEX" or "sha512:HEX".
func (s store) findDownloads(ctx context.Context, in inputs, files []*provisionrv1.LockedFile) (map[string]*provisionrv1.LockedFile, error) {
	usesSHA512 := slices.ContainsFunc(in.downloads, func(digest string) bool { return strings.HasPrefix(digest, "sha512:") })
	found := map[string]*provisionrv1.LockedFile{}
	for _, f := range files {
		names := []string{fmt.Sprintf("sha256:%x", f.GetSha256())}
		if usesSHA512 {
			sum, err := s.sha512Of(ctx, f.GetSha256())
			if err != nil {
				return nil, err
			}
			names = append(names, fmt.Sprintf("sha512:%x", sum))
		}
		for _, name := range slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(in.downloads, name) }) {
			var err error
			if found[name], err = s.stat(ctx, f.GetSha256()); err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}

func (s store) sha512Of(ctx context.Context, digest []byte) ([]byte, error) {
	f, err := s.Open(ctx, digest)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := sha512.New()
	_, err = io.Copy(sum, f)
	return sum.Sum(nil), err
}
