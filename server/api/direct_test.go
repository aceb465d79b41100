package api

import (
	"crypto/tls"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// pki.DirectGRPC is the ALPN protocol for connections that gRPC's own server handles instead of net/http. It is preferred to h2.
func TestDirectGRPCIsPreferred(t *testing.T) {
	c := newCluster(t)
	conn, err := tls.Dial("tcp", c.addr, c.clientTLS(nil, "h2", pki.DirectGRPC))
	c.must(err)
	defer conn.Close()
	if got := conn.ConnectionState().NegotiatedProtocol; got != pki.DirectGRPC {
		t.Errorf("protocol = %q, want %q", got, pki.DirectGRPC)
	}
}

// Methods that need no authentication, such as Join, are not served directly, because only the HTTP server enforces their tighter
// limits.
func TestDirectGRPCHasNoPublicMethods(t *testing.T) {
	c := newCluster(t)
	_, err := memberv1.NewJoinServiceClient(c.dial(nil, pki.DirectGRPC)).Join(t.Context(), &memberv1.JoinRequest{})
	if !errs.Is(errs.FromRPC(err), errs.Unauthenticated) {
		t.Errorf("Join: got %v, want Unauthenticated", err)
	}
}

func TestStoppingEndsDirectStreams(t *testing.T) {
	c := newCluster(t)
	stream, err := provisionrv1.NewWatchServiceClient(c.dialAs(viewer)).Watch(t.Context(), &provisionrv1.WatchRequest{})
	c.must(err)
	_, err = stream.Recv()
	c.must(err)
	c.stop()
	for err == nil {
		_, err = stream.Recv()
	}
	if !errs.Is(errs.FromRPC(err), errs.Unavailable) {
		t.Errorf("the watch ended with %v, want Unavailable so that its client tries another server", err)
	}
}
