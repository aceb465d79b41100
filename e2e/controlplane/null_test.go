//go:build machine

package controlplane

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// nullServer answers every write at once, in the benchmark's own process and without TLS. Its rate is the limit that gRPC and the
// host set for any store.
type nullServer struct {
	provisionrv1.UnimplementedSecretServiceServer
	t       testing.TB
	address string
}

func newNullServer(t testing.TB) *nullServer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	s, server := &nullServer{t: t, address: listener.Addr().String()}, grpc.NewServer(grpc.NumStreamWorkers(writersPerConn))
	provisionrv1.RegisterSecretServiceServer(server, s)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return s
}

func (*nullServer) PutSecret(context.Context, *provisionrv1.PutSecretRequest) (*provisionrv1.WriteResponse, error) {
	return &provisionrv1.WriteResponse{}, nil
}

func (s *nullServer) dial(*node) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+s.address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	check(s.t, err)
	return conn
}

func (*nullServer) put(ctx context.Context, conn *grpc.ClientConn, key string) error {
	return new(cluster).put(ctx, conn, key)
}
