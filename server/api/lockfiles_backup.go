package api

import (
	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/api/chunks"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// SaveLockFiles streams a backup of the package files that the servers store for package locks, which pin a pool's package versions.
func (s *clusterService) SaveLockFiles(_ *provisionrv1.SaveSnapshotRequest, stream grpc.ServerStreamingServer[provisionrv1.SnapshotChunk]) error {
	if s.Files == nil {
		return nil
	}
	if err := s.Syncer.Sync(stream.Context(), provisionrv1.Consistency_CONSISTENCY_LINEARIZABLE); err != nil {
		return err
	}
	return s.Files.Save(stream.Context(), chunkWriter(func(chunk []byte) error { return stream.Send(&provisionrv1.SnapshotChunk{Data: chunk}) }))
}

// RestoreLockFiles loads a backup that SaveLockFiles wrote, and replicates its files to other servers.
func (s *clusterService) RestoreLockFiles(stream grpc.ClientStreamingServer[provisionrv1.SnapshotChunk, provisionrv1.WriteResponse]) error {
	if s.Files == nil {
		return errs.New(errs.Unsupported, "this server keeps no files")
	}
	digests, err := s.Files.Load(chunks.Reader(stream.Recv))
	if err != nil {
		return err
	}
	if err := s.Files.Replicate(stream.Context(), digests); err != nil {
		return err
	}
	return stream.SendAndClose(&provisionrv1.WriteResponse{Version: s.State.Read().Version()})
}
