package api

import (
	"crypto/tls"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestDirectGRPCIsPreferred(t *testing.T) {
	c := newCluster(t)
	conn, err := tls.Dial("tcp", c.addr, c.clientTLS(nil, "h2", pki.DirectGRPC))
	c.ok(err)
	defer conn.Close()
	if got := conn.ConnectionState().NegotiatedProtocol; got != pki.DirectGRPC {
		t.Errorf("the server chose %q", got)
	}
}

// Public methods have tighter bounds, which only the HTTP server enforces.
func TestDirectGRPCHasNoPublicMethods(t *testing.T) {
	c := newCluster(t)
	_, err := memberv1.NewJoinServiceClient(c.dial(nil, pki.DirectGRPC)).Join(t.Context(), &memberv1.JoinRequest{})
	if !errs.Is(errs.FromRPC(err), errs.Unauthenticated) {
		t.Errorf("Join: %v", err)
	}
}

func TestStoppingEndsDirectStreams(t *testing.T) {
	c := newCluster(t)
	stream, err := provisionrv1.NewWatchServiceClient(c.as(viewer)).Watch(t.Context(), &provisionrv1.WatchRequest{})
	c.ok(err)
	_, err = stream.Recv()
	c.ok(err)
	for c.stop(); err == nil; {
		_, err = stream.Recv()
	}
	if !errs.Is(errs.FromRPC(err), errs.Unavailable) {
		t.Errorf("the watch ended with %v, so its client would not try another server", err)
	}
}
