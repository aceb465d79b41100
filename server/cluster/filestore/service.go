package filestore

import (
	"context"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/machine/filestream"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Register serves the disk on a gRPC server that admits only members of the cluster.
func (d *Disk) Register(server *grpc.Server) {
	agentv1.RegisterFileServiceServer(server, service{disk: d})
}

// service lets the other servers read and write this server's copies of the package files to which pools are pinned. Files are
// identified by their SHA-256.
type service struct {
	agentv1.UnimplementedFileServiceServer
	disk *Disk
}

func (s service) GetFile(req *agentv1.GetFileRequest, stream grpc.ServerStreamingServer[agentv1.FileChunk]) error {
	file, err := s.disk.open(req.GetSha256(), trustFor)
	if err != nil {
		return err
	}
	defer file.Close()
	return filestream.Serve(req, file, stream.Send)
}

func (s service) PutFile(stream grpc.ClientStreamingServer[agentv1.FileChunk, agentv1.PutFileResponse]) error {
	in, err := filestream.Receive(stream.Recv)
	if err != nil {
		return err
	}
	if err := s.disk.Add(in.SHA256, in.Size, in); err != nil {
		return err
	}
	return stream.SendAndClose(&agentv1.PutFileResponse{})
}

func (s service) MissingFiles(_ context.Context, req *agentv1.FileDigests) (*agentv1.FileDigests, error) {
	return &agentv1.FileDigests{Sha256: s.disk.Missing(req.GetSha256())}, nil
}
