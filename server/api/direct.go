package api

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/url"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/provisionr/provisionr/server/cluster/transport"
)

// directOptions returns the options of the gRPC server for [pki.DirectGRPC] connections, which bypass net/http. That server has the
// same limits as the HTTP server, but uses gRPC's own HTTP/2 transport, which needs far fewer goroutines and writes per call. See
// docs/adr/0014-direct-grpc.md.
func (a *API) directOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(transport.Credentials()), grpc.InTapHandle(a.admitDirect),
		grpc.ConnectionTimeout(headerTimeout), grpc.MaxHeaderListSize(maxHeaders), grpc.MaxConcurrentStreams(maxStreams),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout, Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingAfter / 6, PermitWithoutStream: true}),
		// With dynamic windows, gRPC measures the connection with a ping after almost every request.
		grpc.StaticStreamWindowSize(window), grpc.StaticConnWindowSize(window),
		// Workers keep their grown stacks. Calls beyond their number get a new goroutine.
		grpc.NumStreamWorkers(maxStreams),
	}
}

// admitDirect authenticates a call before its body is read. It converts the call to an http.Request, so that all calls are
// authenticated by the same code.
func (a *API) admitDirect(ctx context.Context, call *tap.Info) (context.Context, error) {
	from, _ := peer.FromContext(ctx)
	r := (&http.Request{
		Method: http.MethodPost, URL: &url.URL{Path: call.FullMethodName}, Header: http.Header{},
		RemoteAddr: from.Addr.String(), TLS: new(from.AuthInfo.(credentials.TLSInfo).State),
	}).WithContext(ctx)
	for name, values := range call.Header {
		r.Header[http.CanonicalHeaderKey(name)] = values
	}
	return a.config.Door.Admit(a.withRequestContext(r))
}

// serveDirect returns a handler for http.Server.TLSNextProto that passes connections to the gRPC server through queue. The handler
// blocks until gRPC is done with the connection, because the HTTP server closes it when the handler returns.
func serveDirect(queue *transport.Queue) func(*http.Server, *tls.Conn, http.Handler) {
	return func(_ *http.Server, conn *tls.Conn, _ http.Handler) {
		released := make(chan struct{})
		queue.Put(borrowedConn{conn, sync.OnceFunc(func() { close(released) })})
		<-released
	}
}

// borrowedConn is a connection that the HTTP server owns. Close only calls release, after which the HTTP server closes it.
type borrowedConn struct {
	*tls.Conn
	release func()
}

func (c borrowedConn) Close() error {
	c.release()
	return nil
}
