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

// storedCandidates returns the digests of the files stored on the servers, as part of the pool's package lock, that may be this
// download. The servers name files by SHA-256, so a download with only a SHA-512 may be any file that does not match another download.
func storedCandidates(d *agentv1.Download, pool *agentv1.PoolComponent) [][]byte {
	return slices.DeleteFunc(slices.Clone(pool.GetPackageLock().GetDownloads()), func(digest []byte) bool {
		claims := func(d *agentv1.Download) bool { return bytes.Equal(d.Sha256, digest) }
		if len(d.Sha256) > 0 {
			return !claims(d)
		}
		return slices.ContainsFunc(pool.Downloads, claims)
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
