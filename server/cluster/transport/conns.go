package transport

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	"github.com/provisionr/provisionr/internal/errs"
)

// MaxMessage limits a gRPC message between members, in bytes. It is large enough for the largest request that package consensus
// accepts.
const MaxMessage = 16 << 20

const (
	// streamWindow is a stream's flow-control window in bytes. A dynamic one would cost a ping after almost every message.
	streamWindow = 1 << 20
	// pingAfter is how long a connection with open calls may be silent before it is tested.
	pingAfter = 10 * time.Second
)

// ConnsConfig says how to reach members.
type ConnsConfig struct {
	// TLS returns a configuration that accepts only the named member, or any member for an empty name. Required.
	TLS func(member, protocol string) (*tls.Config, error)
	// Address returns host:port of a member's port 7445, or "" where it is not known. It is asked at every dial. Required.
	Address func(member string) string
	// Dial opens a TCP connection. Default: net.Dialer with a timeout of 5 s.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Conns holds one gRPC connection per member. Each is opened on demand and reconnects automatically.
type Conns struct {
	config ConnsConfig

	mu     sync.Mutex
	closed bool
	conns  map[string]*grpc.ClientConn
}

// NewConns validates the configuration and returns a Conns. It opens no connections.
func NewConns(c ConnsConfig) (*Conns, error) {
	if c.TLS == nil || c.Address == nil {
		return nil, errs.New(errs.Internal, "cannot connect to members: TLS and addresses are required")
	}
	if c.Dial == nil {
		c.Dial = (&net.Dialer{Timeout: 5 * time.Second}).DialContext
	}
	return &Conns{config: c, conns: map[string]*grpc.ClientConn{}}, nil
}

// Conn returns the connection to a member. It does not wait for it to be up: calls on it do, or fail with Unavailable.
func (c *Conns) Conn(_ context.Context, member string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errs.New(errs.Unavailable, "cannot connect to server %s: this server is stopping", member)
	}
	if conn := c.conns[member]; conn != nil {
		return conn, nil
	}
	if c.config.Address(member) == "" {
		return nil, errs.New(errs.NotFound, "the address of server %s is not known", member)
	}
	conn, err := grpc.NewClient("passthrough:///"+member,
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			address := c.config.Address(member)
			if address == "" {
				// The member was removed. gRPC would turn NotFound from a dialer into Internal.
				return nil, errs.New(errs.Unavailable, "the address of server %s is not known any more", member)
			}
			return c.dial(ctx, member, address, ProtocolGRPC)
		}),
		grpc.WithTransportCredentials(Credentials()),
		grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(MaxMessage),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage)),
		// A member that is back should be found within a second; one that hangs should be noticed soon.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: 5 * time.Second,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: 5 * time.Second}),
	)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot connect to server %s: %w", member, err)
	}
	c.conns[member] = conn
	return conn, nil
}

// DialRaft opens a Raft stream to an address, at which the named member must answer; an empty name stands for any.
func (c *Conns) DialRaft(ctx context.Context, member, address string) (net.Conn, error) {
	return c.dial(ctx, member, address, ProtocolRaft)
}

func (c *Conns) dial(ctx context.Context, member, address, protocol string) (net.Conn, error) {
	config, err := c.config.TLS(member, protocol)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.NextProtos = []string{protocol}
	raw, err := c.config.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot reach server %s at %s: %w", member, address, err)
	}
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, errs.New(errs.Unavailable, "cannot verify that server %s is at %s: %w", member, address, err)
	}
	if got := conn.ConnectionState().NegotiatedProtocol; got != protocol {
		_ = conn.Close()
		return nil, errs.New(errs.Unavailable, "server %s at %s does not speak %s", member, address, protocol)
	}
	return conn, nil
}

// Close closes all connections; calls on them fail.
func (c *Conns) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for name, conn := range c.conns {
		_ = conn.Close()
		delete(c.conns, name)
	}
	return nil
}
