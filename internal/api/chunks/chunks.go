// Package chunks carries files over streams of messages.
package chunks

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/internal/errs"
)

// chunkSize is the maximum number of bytes that [Upload] puts into one message.
const chunkSize = 256 << 10

// Chunk is a message with a part of a file.
type Chunk interface{ GetData() []byte }

// Reader reads a stream's messages as one sequence of bytes.
func Reader[C Chunk](receive func() (C, error)) io.Reader { return &reader[C]{receive: receive} }

type reader[C Chunk] struct {
	receive func() (C, error)
	unread  []byte
}

func (r *reader[C]) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		next, err := r.receive()
		if err != nil {
			return 0, err
		}
		r.unread = next.GetData()
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// Save writes a stream to a file that only its owner can read, and returns the file's size. The file appears at path only once it is
// complete. The argument what describes the content in error messages.
func Save[C Chunk](what, path string, receive func() (C, error)) (n int64, err error) {
	temp, err := os.CreateTemp(filepath.Dir(path), ".partial-*")
	if err != nil {
		return 0, errs.New(errs.Invalid, "cannot save %s: %w", what, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(temp.Name()))
		}
	}()
	defer temp.Close()
	n, err = io.Copy(temp, Reader(receive))
	if _, local := errors.AsType[*os.PathError](err); err != nil && !local {
		return 0, errs.FromRPC(err)
	}
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return 0, errs.New(errs.Invalid, "cannot save %s: %w", what, err)
	}
	if n == 0 {
		return 0, errs.New(errs.Internal, "cannot save %s: the server sent nothing", what)
	}
	if err := os.Rename(temp.Name(), path); err != nil {
		return 0, errs.New(errs.Invalid, "cannot save %s: %w", what, err)
	}
	return n, nil
}

// Upload sends content in chunks. It returns only read errors. If send fails, Upload stops and returns nil, because the caller gets the
// real cause from the stream's response.
func Upload(content io.Reader, send func(data []byte) error) error {
	buffer := make([]byte, chunkSize)
	for {
		n, err := content.Read(buffer)
		sendFailed := n > 0 && send(buffer[:n]) != nil
		if sendFailed || errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
