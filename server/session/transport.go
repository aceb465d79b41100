package session

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/provisionr/provisionr/internal/errs"
)

// TransportConfig of the agents' port.
type TransportConfig struct {
	// TLS must present the member's certificate, offer h2, and accept an optional agent certificate up to [RenewGrace] after its expiry.
	// Required.
	TLS *tls.Config
	// MaxHandshakes bounds the TLS handshakes in progress; further connections wait. Zero means 64.
	MaxHandshakes int
	// HandshakeTimeout is how long a handshake may take, and how long a connection waits for its turn. Zero means 10 s.
	HandshakeTimeout time.Duration
	// Keepalive is how long a connection may be silent before it is probed. Zero means 20 s.
	Keepalive time.Duration
}

// ServerOptions returns gRPC options that keep idle streams small, detect dead peers and limit handshakes. Agents may ping every 10 s.
func ServerOptions(c TransportConfig) []grpc.ServerOption {
	if c.MaxHandshakes <= 0 {
		c.MaxHandshakes = 64
	}
	if c.HandshakeTimeout <= 0 {
		c.HandshakeTimeout = 10 * time.Second
	}
	if c.Keepalive <= 0 {
		c.Keepalive = 20 * time.Second
	}
	const window = 64 << 10
	return []grpc.ServerOption{
		grpc.Creds(&admission{credentials.NewTLS(c.TLS), make(chan struct{}, c.MaxHandshakes), c.HandshakeTimeout}),
		grpc.ConnectionTimeout(2 * c.HandshakeTimeout),
		// A connection has a write buffer only while it writes.
		grpc.ReadBufferSize(0), grpc.WriteBufferSize(32 << 10),
		grpc.InitialWindowSize(window), grpc.InitialConnWindowSize(window), grpc.MaxConcurrentStreams(8),
		grpc.MaxRecvMsgSize(maxMessage), grpc.MaxHeaderListSize(16 << 10),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: c.Keepalive, Timeout: 10 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 10 * time.Second, PermitWithoutStream: true}),
	}
}

// admission limits concurrent TLS handshakes. When all agents reconnect at once, they queue here instead of all timing out together.
type admission struct {
	credentials.TransportCredentials
	slots   chan struct{}
	timeout time.Duration
}

// ServerHandshake waits for its turn. Where it returns an error, gRPC closes the connection.
func (a *admission) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	ctx, cancel := context.WithTimeout(context.Background(), a.timeout)
	defer cancel()
	select {
	case a.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, errs.New(errs.Exhausted, "too many connections at once")
	}
	defer func() { <-a.slots }()
	if err := conn.SetDeadline(time.Now().Add(a.timeout)); err != nil {
		return nil, nil, err
	}
	secured, info, err := a.TransportCredentials.ServerHandshake(conn)
	if err != nil {
		return nil, nil, err
	}
	// gRPC clears the deadline after the HTTP/2 preface.
	return secured, info, conn.SetDeadline(time.Now().Add(a.timeout))
}

// Clone shares the limit with the original.
func (a *admission) Clone() credentials.TransportCredentials {
	return &admission{a.TransportCredentials.Clone(), a.slots, a.timeout}
}
