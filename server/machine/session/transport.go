package session

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/filestream"
)

const (
	// maxHandshakes bounds the TLS handshakes in progress; further connections wait. One lasts a round trip, so a bound near the
	// number of cores would slow down distant agents.
	maxHandshakes = 64
	// handshakeTimeout is how long a handshake may take, and how long a connection waits for its turn.
	handshakeTimeout = 10 * time.Second
	// A connection that has been silent for pingAfter is pinged, and closed if it stays so for pingTimeout.
	pingAfter, pingTimeout = 20 * time.Second, 10 * time.Second
	// pingBatchInterval is the time between two batches of pings. The wait for it is part of pingTimeout.
	pingBatchInterval = 500 * time.Millisecond
)

// ServerOptions returns gRPC options that keep idle streams small, detect dead peers and limit handshakes. Agents may ping every 10 s.
// config must present the member's certificate, offer h2, and accept an optional agent certificate up to [RenewGrace] after its expiry.
// waited is told how long each connection has waited for its handshake to begin.
func ServerOptions(config *tls.Config, waited func(time.Duration)) []grpc.ServerOption {
	const window = 64 << 10
	return []grpc.ServerOption{
		grpc.Creds(&handshakeLimiter{credentials.NewTLS(config), make(chan struct{}, maxHandshakes), waited}),
		grpc.ForceServerCodecV2(newSharingCodec()),
		grpc.ConnectionTimeout(2 * handshakeTimeout),
		// A connection has a write buffer only while it writes.
		grpc.ReadBufferSize(0), grpc.WriteBufferSize(32 << 10),
		grpc.InitialWindowSize(window), grpc.InitialConnWindowSize(filestream.ConnectionWindow), grpc.MaxConcurrentStreams(8),
		grpc.MaxRecvMsgSize(maxMessage), grpc.MaxHeaderListSize(16 << 10),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 10 * time.Second, PermitWithoutStream: true}),
	}
}

// handshakeLimiter limits concurrent TLS handshakes. When all agents reconnect at once, they queue here instead of all timing out together.
type handshakeLimiter struct {
	credentials.TransportCredentials
	semaphore chan struct{}
	waited    func(time.Duration)
}

// ServerHandshake performs the handshake once fewer than maxHandshakes are in progress. After an error, gRPC closes the connection.
func (a *handshakeLimiter) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	arrived := time.Now()
	select {
	case a.semaphore <- struct{}{}:
		a.waited(time.Since(arrived))
	case <-ctx.Done():
		a.waited(time.Since(arrived))
		return nil, nil, errs.New(errs.Exhausted, "too many connections at once")
	}
	defer func() { <-a.semaphore }()
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, nil, err
	}
	secured, info, err := a.TransportCredentials.ServerHandshake(conn)
	if err != nil {
		return nil, nil, err
	}
	// gRPC clears the deadline after the HTTP/2 preface.
	return &pingBatchingConn{Conn: secured, opened: time.Now()}, info, conn.SetDeadline(time.Now().Add(handshakeTimeout))
}

// Clone shares the limit with the original.
func (a *handshakeLimiter) Clone() credentials.TransportCredentials {
	return &handshakeLimiter{a.TransportCredentials.Clone(), a.semaphore, a.waited}
}

// pingBatchingConn delays keepalive pings so that all connections send them at the same moments. Waking an idle process is more
// expensive than a ping, and gRPC would wake it twice for each ping.
type pingBatchingConn struct {
	net.Conn
	opened time.Time
	// heard is the time from opened until the last read.
	heard atomic.Int64
}

func (c *pingBatchingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.heard.Store(int64(time.Since(c.opened)))
	return n, err
}

// Write waits until the next multiple of pingBatchInterval if the connection is due for a ping.
func (c *pingBatchingConn) Write(p []byte) (int, error) {
	now := time.Now()
	if silence := now.Sub(c.opened) - time.Duration(c.heard.Load()); silence >= pingAfter {
		time.Sleep(pingBatchInterval - now.Sub(now.Truncate(pingBatchInterval)))
	}
	return c.Conn.Write(p)
}
