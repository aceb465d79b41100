package link

import (
	"context"
	"io"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/agent/stored"
	"github.com/provisionr/provisionr/internal/machine/filestream"
)

// Files returns a client for the package files that the servers store, by digest, for the pools' locked package versions.
func (l *Link) Files() stored.Files { return files{l, make(chan struct{}, stored.Parallel)} }

type files struct {
	link *Link
	// running is a semaphore that limits concurrent transfers, so that the session's connection has streams left for other calls.
	running chan struct{}
}

// Get downloads a file to w. It tries the session's server first, and then each server over a new connection.
func (f files) Get(ctx context.Context, digest []byte, w io.Writer) error {
	get := func(conn *grpc.ClientConn, offset int64, w io.Writer) error {
		return filestream.Get(ctx, conn, digest, offset, func(in *filestream.Incoming) error {
			_, err := io.Copy(w, in)
			return err
		})
	}
	sources := []stored.Source{func(offset int64, w io.Writer) error {
		conn, err := f.link.current()
		if err != nil {
			return err
		}
		return get(conn, offset, w)
	}}
	for _, endpoint := range f.link.Identity.Endpoints() {
		sources = append(sources, func(offset int64, w io.Writer) error {
			conn, err := f.link.connect(endpoint, f.link.Identity.TLS)
			if err != nil {
				return err
			}
			defer conn.Close()
			return get(conn, offset, w)
		})
	}
	return f.withSemaphore(ctx, func() error { return stored.Download(digest, w, sources) })
}

func (f files) Put(ctx context.Context, digest []byte, size int64, r io.Reader) error {
	return f.withSemaphore(ctx, func() error {
		conn, err := f.link.current()
		if err != nil {
			return err
		}
		return filestream.Put(ctx, conn, digest, size, r)
	})
}

func (f files) Missing(ctx context.Context, digests [][]byte) ([][]byte, error) {
	conn, err := f.link.current()
	if err != nil {
		return nil, err
	}
	return filestream.Missing(ctx, conn, digests)
}

func (f files) withSemaphore(ctx context.Context, transfer func() error) error {
	select {
	case f.running <- struct{}{}:
		defer func() { <-f.running }()
		return transfer()
	case <-ctx.Done():
		return ctx.Err()
	}
}
