package download

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"

	"github.com/provisionr/provisionr/agent/resource/internal/fetch"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// storedCandidates returns the SHA-256 digests under which the servers may have a copy of d. They store copies for a pool with a
// package lock, the record of the exact software that the pool installs.
//
// If the manifest gives d's SHA-256, only that digest can match. If it gives only a SHA-512, every stored file that does not belong to
// another download is a candidate, and fetchTo tries each.
func storedCandidates(d *agentv1.Download, pool *agentv1.PoolComponent) [][]byte {
	return slices.DeleteFunc(slices.Clone(pool.GetPackageLock().GetDownloads()), func(digest []byte) bool {
		hasDigest := func(d *agentv1.Download) bool { return bytes.Equal(d.Sha256, digest) }
		if len(d.Sha256) > 0 {
			return !hasDigest(d)
		}
		return slices.ContainsFunc(pool.Downloads, hasDigest)
	})
}

// fetchTo writes the download to a file. It tries the servers' copy first and then the URLs. Either is verified against the manifest's
// digest.
func (d *download) fetchTo(ctx context.Context, dir *os.Root, name string) error {
	var failed error
	for _, digest := range d.stored {
		err := fetch.StoredFile(ctx, d.host, digest, dir, name, d.digest().NewHash(), d.digest())
		if err == nil {
			return syncFile(dir, name)
		}
		if !errors.Is(err, fetch.ErrOtherContent) {
			failed = err
		}
	}
	if err := d.client.File(ctx, dir, name, d.want.Urls, d.digest().NewHash(), d.digest(), maxDownload); err != nil {
		return errors.Join(failed, err)
	}
	return nil
}
