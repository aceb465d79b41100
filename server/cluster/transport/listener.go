package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
)

// The protocols of the port, by ALPN.
const (
	ProtocolRaft = "provisionr-raft"
	ProtocolGRPC = "h2"
)

// Bounds of incoming connections.
const (
	// maxHandshakes is how many connections may be in their TLS handshake or wait for their server. More wait in the kernel's queue.
	maxHandshakes    = 128
	handshakeTimeout = 10 * time.Second
	// acceptRetry is the pause after a temporary failure to accept.
	acceptRetry = 250 * time.Millisecond
)

// ListenerConfig says what to listen on.
type ListenerConfig struct {
	// Inner accepts TCP connections. Required; Close and the end of Run close it.
	Inner net.Listener
	// TLS is called once. The configuration must demand a server's certificate and offer both protocols. Required.
	TLS func() (*tls.Config, error)
	// Removed reports whether a certificate is that of a server that was removed: it opens no Raft stream. Default: none is.
	Removed func(*x509.Certificate) bool
	// Logger is required.
	Logger *slog.Logger
}

// Listener accepts connections of members and hands each to the server of its protocol.
type Listener struct {
	inner   net.Listener
	tls     *tls.Config
	log     *slog.Logger
	removed func(*x509.Certificate) bool

	raft, grpc *Queue
	handshakes chan struct{}
	wg         sync.WaitGroup

	mu     sync.Mutex
	closed bool
	// open maps each open connection to its peer's certificate, which is nil until the handshake ends.
	open map[*trackedConn]*x509.Certificate
}

// trackedConn is a TCP connection that the listener forgets when it is closed.
type trackedConn struct {
	net.Conn
	listener *Listener
}

func (c *trackedConn) Close() error {
	c.listener.mu.Lock()
	delete(c.listener.open, c)
	c.listener.mu.Unlock()
	return c.Conn.Close()
}

// NewListener checks the configuration. Nothing is accepted before Run.
func NewListener(c ListenerConfig) (*Listener, error) {
	if c.Inner == nil || c.TLS == nil || c.Logger == nil {
		return nil, errs.New(errs.Internal, "cannot listen for members: inner listener, TLS and logger are required")
	}
	config, err := c.TLS()
	if err != nil {
		return nil, errs.New(errs.KindOf(err), "cannot listen for members: %w", err)
	}
	config = config.Clone()
	config.NextProtos = []string{ProtocolRaft, ProtocolGRPC}
	if c.Removed == nil {
		c.Removed = func(*x509.Certificate) bool { return false }
	}
	l := &Listener{inner: c.Inner, tls: config, log: c.Logger, removed: c.Removed, handshakes: make(chan struct{}, maxHandshakes),
		open: map[*trackedConn]*x509.Certificate{}}
	l.raft, l.grpc = NewQueue(c.Inner.Addr()), NewQueue(c.Inner.Addr())
	return l, nil
}

// Raft returns the listener of Raft's connections.
func (l *Listener) Raft() net.Listener { return l.raft }

// GRPC returns the listener of gRPC connections. They are past their handshake: serve them with [Credentials].
func (l *Listener) GRPC() net.Listener { return l.grpc }

// Run accepts until the context ends or the inner listener fails; then it closes everything and returns why.
func (l *Listener) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	defer l.wg.Wait()
	defer l.Close()
	for {
		conn, err := l.inner.Accept()
		if ctx.Err() != nil {
			if conn != nil {
				_ = conn.Close()
			}
			return ctx.Err()
		}
		// As in net/http, a lack of file descriptors is waited out. Returning would stop the whole server.
		var failure interface{ Temporary() bool }
		if errors.As(err, &failure) && failure.Temporary() {
			l.log.Warn("cannot accept a member's connection; trying again", "error", err)
			times.Sleep(ctx, acceptRetry)
			continue
		}
		if err != nil {
			return errs.New(errs.Unavailable, "cannot accept connections of members: %w", err)
		}
		select {
		case l.handshakes <- struct{}{}:
		case <-ctx.Done():
			_ = conn.Close()
			return ctx.Err()
		}
		l.wg.Go(func() {
			defer func() { <-l.handshakes }()
			l.admit(ctx, conn)
		})
	}
}

// admit performs the TLS handshake and passes the connection to the queue of the negotiated protocol.
func (l *Listener) admit(ctx context.Context, accepted net.Conn) {
	raw := &trackedConn{accepted, l}
	if !l.track(raw, nil) {
		_ = accepted.Close()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := tls.Server(raw, l.tls)
	if err := conn.HandshakeContext(ctx); err != nil {
		l.log.Debug("member connection refused", "remote", raw.RemoteAddr(), "error", err)
		_ = raw.Close()
		return
	}
	peer := conn.ConnectionState().PeerCertificates[0]
	if !l.track(raw, peer) {
		_ = raw.Close()
		return
	}
	to := l.grpc
	switch conn.ConnectionState().NegotiatedProtocol {
	case ProtocolRaft:
		if to = l.raft; l.removed(peer) {
			l.log.Warn("raft stream of a server that was removed refused", "remote", raw.RemoteAddr())
			_ = conn.Close()
			return
		}
	case ProtocolGRPC:
	default:
		l.log.Debug("member connection without a protocol refused", "remote", raw.RemoteAddr())
		_ = conn.Close()
		return
	}
	to.Put(conn)
}

// track remembers a connection until it is closed; peer is nil before its handshake. It reports whether the listener is open.
func (l *Listener) track(conn *trackedConn, peer *x509.Certificate) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.open[conn] = peer
	}
	return !l.closed
}

// DisconnectRemoved closes the connections of servers that were removed.
func (l *Listener) DisconnectRemoved() {
	l.closeMatching(func(peer *x509.Certificate) bool { return peer != nil && l.removed(peer) })
}

func (l *Listener) closeMatching(which func(peer *x509.Certificate) bool) {
	l.mu.Lock()
	var ending []*trackedConn
	for conn, peer := range l.open {
		if which(peer) {
			ending = append(ending, conn)
		}
	}
	l.mu.Unlock()
	for _, conn := range ending {
		_ = conn.Close()
	}
}

// Close stops accepting, and closes the connections that are still in their handshake. Established connections are left for Raft and
// the gRPC server to close.
func (l *Listener) Close() error {
	l.mu.Lock()
	first := !l.closed
	l.closed = true
	l.mu.Unlock()
	l.closeMatching(func(peer *x509.Certificate) bool { return peer == nil })
	if !first {
		return nil
	}
	_ = l.raft.Close()
	_ = l.grpc.Close()
	return l.inner.Close()
}
