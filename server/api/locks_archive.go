package api

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/provisionr/provisionr/internal/api/chunks"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// lockEntry is the first entry in the tar archive of a lock. The lock's files follow, each named by its SHA-256.
const lockEntry = "lock.json"

// ExportLock streams a package lock, which pins a pool's package versions, and its files as a tar archive for ImportLock.
func (s *lockService) ExportLock(req *provisionrv1.GetLockRequest, stream grpc.ServerStreamingServer[provisionrv1.LockChunk]) error {
	lock, err := s.GetLock(stream.Context(), req)
	if err != nil {
		return err
	}
	archive := tar.NewWriter(chunkWriter(func(chunk []byte) error { return stream.Send(&provisionrv1.LockChunk{Data: chunk}) }))
	add := func(name string, size int64, content io.Reader) error {
		if err := archive.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o644, ModTime: lock.GetCreated().AsTime()}); err != nil {
			return err
		}
		_, err := io.Copy(archive, content)
		return err
	}
	encoded, err := protojson.Marshal(lock)
	if err != nil {
		return err
	}
	if err := add(lockEntry, int64(len(encoded)), bytes.NewReader(encoded)); err != nil {
		return err
	}
	for name, file := range archiveEntries(lock) {
		content, err := s.Files.Open(stream.Context(), file.GetSha256())
		if err != nil {
			return err
		}
		if err := errors.Join(add(name, file.GetSize(), content), content.Close()); err != nil {
			return err
		}
	}
	return archive.Close()
}

// archiveEntries returns a lock's files by their names in its archive.
func archiveEntries(lock *provisionrv1.PackageLock) map[string]*provisionrv1.LockedFile {
	files := map[string]*provisionrv1.LockedFile{}
	for file := range state.LockFiles(lock) {
		files[hex.EncodeToString(file.GetSha256())] = file
	}
	return files
}

// ImportLock verifies and stores an archive that ExportLock wrote, usually on another cluster.
func (s *lockService) ImportLock(stream grpc.ClientStreamingServer[provisionrv1.LockChunk, provisionrv1.PackageLock]) error {
	ctx := stream.Context()
	// Without a leader, fail before the upload.
	if _, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
		return err
	}
	archive := tar.NewReader(chunks.Reader(stream.Recv))
	if header, err := archive.Next(); err != nil || header.Name != lockEntry || header.Size > MaxRequest {
		return badLockArchive("it is not the archive of a lock")
	}
	lock := &provisionrv1.PackageLock{}
	if encoded, err := io.ReadAll(archive); err != nil || protojson.Unmarshal(encoded, lock) != nil {
		return badLockArchive("its " + lockEntry + " is damaged, or comes from a newer release")
	}
	if err := s.storeEntries(ctx, archive, archiveEntries(lock)); err != nil {
		return err
	}
	if err := s.Locks.Import(ctx, lock); err != nil {
		return err
	}
	return stream.SendAndClose(lock)
}

// storeEntries reads the missing files from an archive, and keeps them on this server.
func (s *lockService) storeEntries(ctx context.Context, archive *tar.Reader, missing map[string]*provisionrv1.LockedFile) error {
	for len(missing) > 0 {
		header, err := archive.Next()
		if err != nil {
			return badLockArchive("it is incomplete")
		}
		file := missing[header.Name]
		if file == nil {
			return badLockArchive("it has a file that does not belong to the lock")
		}
		switch digest, _, err := s.Files.Put(ctx, archive); {
		case errors.Is(err, io.ErrUnexpectedEOF):
			return badLockArchive("it is incomplete")
		case err != nil:
			return err
		case !bytes.Equal(digest, file.GetSha256()):
			return badLockArchive("its entry " + header.Name + " is damaged")
		}
		delete(missing, header.Name)
	}
	return nil
}

func badLockArchive(reason string) error {
	return errs.New(errs.Invalid, "cannot import the file: %s", reason).WithHint("write it with `provisionr lock export POOL FILE`")
}
