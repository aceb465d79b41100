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
	// pingBeat is the time between two batches of pings. The wait for it is part of pingTimeout.
	pingBeat = 500 * time.Millisecond
)

// ServerOptions returns gRPC options that keep idle streams small, detect dead peers and limit handshakes. Agents may ping every 10 s.
// config must present the member's certificate, offer h2, and accept an optional agent certificate up to [RenewGrace] after its expiry.
// waited is told how long each connection has waited for its handshake to begin.
func ServerOptions(config *tls.Config, waited func(time.Duration)) []grpc.ServerOption {
	const window = 64 << 10
	return []grpc.ServerOption{
		grpc.Creds(&admission{credentials.NewTLS(config), make(chan struct{}, maxHandshakes), waited}),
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

// admission limits concurrent TLS handshakes. When all agents reconnect at once, they queue here instead of all timing out together.
type admission struct {
	credentials.TransportCredentials
	slots  chan struct{}
	waited func(time.Duration)
}

// ServerHandshake waits for its turn. Where it returns an error, gRPC closes the connection.
func (a *admission) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	arrived := time.Now()
	select {
	case a.slots <- struct{}{}:
		a.waited(time.Since(arrived))
	case <-ctx.Done():
		a.waited(time.Since(arrived))
		return nil, nil, errs.New(errs.Exhausted, "too many connections at once")
	}
	defer func() { <-a.slots }()
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, nil, err
	}
	secured, info, err := a.TransportCredentials.ServerHandshake(conn)
	if err != nil {
		return nil, nil, err
	}
	// gRPC clears the deadline after the HTTP/2 preface.
	return &batched{Conn: secured, opened: time.Now()}, info, conn.SetDeadline(time.Now().Add(handshakeTimeout))
}

// Clone shares the limit with the original.
func (a *admission) Clone() credentials.TransportCredentials {
	return &admission{a.TransportCredentials.Clone(), a.slots, a.waited}
}

// batched is a connection whose pings leave together with those of all others. Waking an idle process costs more than a ping does, and
// gRPC would do so twice for each.
type batched struct {
	net.Conn
	opened time.Time
	// heard is the time from opened until the last read.
	heard atomic.Int64
}

func (c *batched) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.heard.Store(int64(time.Since(c.opened)))
	return n, err
}

// Write waits for the next beat if the connection is due for a ping.
func (c *batched) Write(p []byte) (int, error) {
	now := time.Now()
	if silence := now.Sub(c.opened) - time.Duration(c.heard.Load()); silence >= pingAfter {
		time.Sleep(pingBeat - now.Sub(now.Truncate(pingBeat)))
	}
	return c.Conn.Write(p)
}
