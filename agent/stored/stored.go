// Package stored lets a machine download and upload the package files that the servers store. They belong to package locks, which pin
// the exact versions that a pool's machines install.
package stored

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"

	"github.com/provisionr/provisionr/internal/errs"
)

// Parallel is the number of transfers that a machine runs at once. Further ones wait.
const Parallel = 4

// Files is the servers' store of files, addressed by the SHA-256 of their content. The methods may be called concurrently.
type Files interface {
	// Get writes a file of one of the pool's locks to w, and checks its digest. After an error, what was written must be discarded.
	Get(ctx context.Context, sha256 []byte, w io.Writer) error
	// Put uploads a file.
	Put(ctx context.Context, sha256 []byte, size int64, r io.Reader) error
	// Missing returns the digests of the files that have yet to be uploaded.
	Missing(ctx context.Context, digests [][]byte) ([][]byte, error)
}

// Source writes one server's copy of a file to w, from an offset on.
type Source func(offset int64, w io.Writer) error

// Download implements [Files.Get]. It tries the sources in order, and each continues where the previous one failed.
func Download(digest []byte, w io.Writer, sources []Source) error {
	out := &download{to: w, sum: sha256.New()}
	var cause error = errs.New(errs.Unavailable, "no server is known")
	for _, source := range sources {
		err := source(out.written, out)
		switch {
		case out.err != nil:
			return out.err
		case err == nil && !bytes.Equal(out.sum.Sum(nil), digest):
			return errs.New(errs.Unavailable, "the file %x arrived damaged from the servers", digest)
		case err == nil:
			return nil
		case errs.Is(cause, errs.Unavailable):
			// The first refusal is kept, because it says more than a server that is down.
			cause = err
		}
	}
	return fmt.Errorf("cannot get a file from the servers: %w", cause)
}

// download counts and hashes what it passes on, and remembers whether the destination has failed.
type download struct {
	to      io.Writer
	sum     hash.Hash
	written int64
	err     error
}

func (d *download) Write(p []byte) (n int, _ error) {
	n, d.err = d.to.Write(p)
	d.sum.Write(p[:n])
	d.written += int64(n)
	return n, d.err
}
