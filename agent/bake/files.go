//go:build linux

package bake

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/agent/stored"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
)

// fileTimeout bounds the download of one file from one server.
const fileTimeout = 10 * time.Minute

var errNoUploads = errs.New(errs.Unsupported, "a baking machine cannot upload files")

// lockFiles implements [stored.Files] on a machine that bakes an image. It downloads the files of the pool's package lock (the pinned
// packages that the servers store) over HTTP, by digest.
type lockFiles struct {
	order  *cloudinit.Bootstrap
	client *http.Client
	// preferred is the index of the endpoint that answered last, so that a server that is down does not delay every file.
	preferred atomic.Int64
}

// Get writes the file with the given digest to w. If a server fails, the download continues from the next one.
func (f *lockFiles) Get(ctx context.Context, digest []byte, w io.Writer) error {
	var sources []stored.Source
	endpoints, first := f.order.BakeEndpoints, int(f.preferred.Load())
	for i := range endpoints {
		index := (first + i) % len(endpoints)
		sources = append(sources, func(offset int64, w io.Writer) error {
			if err := f.getFrom(ctx, endpoints[index], digest, offset, w); err != nil {
				return errs.New(errs.Unavailable, "server %s: %w", endpoints[index], err)
			}
			f.preferred.Store(int64(index))
			return nil
		})
	}
	return stored.Download(digest, w, sources)
}

func (f *lockFiles) getFrom(ctx context.Context, endpoint string, digest []byte, offset int64, w io.Writer) error {
	url := fmt.Sprintf("https://%s%s%s/%x", endpoint, cloudinit.BakePath, f.order.MachineID, digest)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	request.Header.Set(cloudinit.TokenHeader, f.order.Token)
	expected := http.StatusOK
	if offset > 0 {
		request.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		expected = http.StatusPartialContent
	}
	response, err := f.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != expected {
		reason, _ := io.ReadAll(io.LimitReader(response.Body, 512)) // Without it, the status is still reported.
		return fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(reason))
	}
	_, err = io.Copy(w, response.Body)
	return err
}

func (*lockFiles) Put(context.Context, []byte, int64, io.Reader) error { return errNoUploads }

func (*lockFiles) Missing(context.Context, [][]byte) ([][]byte, error) { return nil, errNoUploads }
