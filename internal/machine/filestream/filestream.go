// Package filestream sends and receives files over the gRPC streams of agent.v1.FileService. Both agents and servers use it.
package filestream

import (
	"context"
	"io"
	"os"
	"slices"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// chunkSize bounds the data of one message in bytes. gRPC widens a stream's window to fit the message that is being read, so a
	// stream carries this much per round trip, however small its window is otherwise.
	chunkSize = 512 << 10
	// ConnectionWindow is the flow-control window, in bytes, that lets several transfers share a connection at full speed. It costs no
	// memory, because the windows of the streams bound what is buffered.
	ConnectionWindow = 8 * chunkSize
	// MaxDigests is the maximum number of digests in one call of MissingFiles.
	MaxDigests = 4096
	// SnapshotSuffix is added to the name of a saved snapshot to name the archive of its files.
	SnapshotSuffix = ".files"
)

// Serve answers a call of GetFile from an open file.
func Serve(request *agentv1.GetFileRequest, file *os.File, send func(*agentv1.FileChunk) error) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	offset, size := request.GetOffset(), info.Size()
	if offset < 0 || offset > size {
		return errs.New(errs.Invalid, "cannot read at byte %d of a file of %d bytes", offset, size)
	}
	first := &agentv1.FileChunk{Sha256: request.GetSha256(), Size: size}
	return sendChunks(first, io.NewSectionReader(file, offset, size-offset), size-offset, send)
}

// sendChunks sends length bytes, beginning with the given chunk.
func sendChunks(chunk *agentv1.FileChunk, r io.Reader, length int64, send func(*agentv1.FileChunk) error) error {
	for ; ; chunk = new(agentv1.FileChunk) {
		// gRPC may keep a message until it is written, so the buffer cannot be reused.
		chunk.Data = make([]byte, min(length, chunkSize))
		n, err := io.ReadFull(r, chunk.Data)
		if err != nil {
			return errs.New(errs.Internal, "cannot read the file to send: %w", err)
		}
		length -= int64(n)
		if err := send(chunk); err != nil || length == 0 {
			return err
		}
	}
}

// Incoming is an io.Reader for a file that arrives on a stream. SHA256 and Size come from the sender and have not been verified.
type Incoming struct {
	SHA256 []byte
	Size   int64

	unread  []byte
	receive func() (*agentv1.FileChunk, error)
}

// Receive waits for the first chunk of a stream.
func Receive(receive func() (*agentv1.FileChunk, error)) (*Incoming, error) {
	first, err := receive()
	if err != nil {
		return nil, errs.FromRPC(err)
	}
	return &Incoming{SHA256: first.GetSha256(), Size: first.GetSize(), unread: first.GetData(), receive: receive}, nil
}

func (in *Incoming) Read(p []byte) (int, error) {
	for len(in.unread) == 0 {
		chunk, err := in.receive()
		if err == io.EOF {
			return 0, err
		}
		if err != nil {
			return 0, errs.FromRPC(err)
		}
		in.unread = chunk.GetData()
	}
	n := copy(p, in.unread)
	in.unread = in.unread[n:]
	return n, nil
}

// Get downloads the file with the given digest, starting at offset, and passes the stream to the callback read.
func Get(ctx context.Context, conn grpc.ClientConnInterface, digest []byte, offset int64, read func(*Incoming) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := agentv1.NewFileServiceClient(conn).GetFile(ctx, &agentv1.GetFileRequest{Sha256: digest, Offset: offset})
	if err != nil {
		return errs.FromRPC(err)
	}
	in, err := Receive(stream.Recv)
	if err != nil {
		return err
	}
	return read(in)
}

// Put uploads size bytes from r as the file with the given digest.
func Put(ctx context.Context, conn grpc.ClientConnInterface, digest []byte, size int64, r io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := agentv1.NewFileServiceClient(conn).PutFile(ctx)
	if err != nil {
		return errs.FromRPC(err)
	}
	// Send returns io.EOF if the server has ended the call. CloseAndRecv then has the reason.
	if err = sendChunks(&agentv1.FileChunk{Sha256: digest, Size: size}, r, size, stream.Send); err == nil || err == io.EOF {
		_, err = stream.CloseAndRecv()
	}
	return errs.FromRPC(err)
}

// Missing returns the digests of the files that the server lacks. It calls MissingFiles in batches, so any number of digests may be
// passed.
func Missing(ctx context.Context, conn grpc.ClientConnInterface, digests [][]byte) (missing [][]byte, err error) {
	for batch := range slices.Chunk(digests, MaxDigests) {
		answer, err := agentv1.NewFileServiceClient(conn).MissingFiles(ctx, &agentv1.FileDigests{Sha256: batch})
		if err != nil {
			return nil, errs.FromRPC(err)
		}
		missing = append(missing, answer.GetSha256()...)
	}
	return missing, nil
}
