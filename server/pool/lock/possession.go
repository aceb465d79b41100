package lock

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"io"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// checkPossession verifies that a pool is entitled to each file of its new package lock. A file must be in the pool's previous lock, or
// the resolving machine must have proven that it has the content by sending an HMAC of it (see possessionOf). All pools share one file
// store, so without this check, knowing a digest would be enough to obtain another pool's private file.
func (s store) checkPossession(
	ctx context.Context, pool string, files []*provisionrv1.LockedFile, previous *provisionrv1.PackageLock, machineHMACs [][]byte,
) error {
	inPreviousLock := map[string]bool{}
	for f := range state.LockFiles(previous) {
		inPreviousLock[string(f.Sha256)] = true
	}
	for _, f := range files {
		if inPreviousLock[string(f.Sha256)] {
			continue
		}
		want, err := s.possessionOf(ctx, pool, f.Sha256)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(machineHMACs, func(got []byte) bool { return hmac.Equal(got, want) }) {
			return errs.New(errs.Invalid, "cannot lock the file with sha256:%x: the machine has not fetched it from the pool's sources", f.Sha256).
				WithHint("check the URLs in the pool's downloads and repositories")
		}
	}
	return nil
}

// possessionOf returns the value that Resolution.possessions must contain for a file: the HMAC-SHA256 of its content, keyed with the
// pool's name.
func (s store) possessionOf(ctx context.Context, pool string, digest []byte) ([]byte, error) {
	f, err := s.Open(ctx, digest)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := hmac.New(sha256.New, []byte(pool))
	_, err = io.Copy(sum, f)
	return sum.Sum(nil), err
}
