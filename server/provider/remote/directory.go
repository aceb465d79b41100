package remote

import (
	"context"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider"
)

// Conns provides connections to the other servers (members) of the cluster.
type Conns interface {
	Conn(ctx context.Context, member string) (*grpc.ClientConn, error)
}

// Config of a Directory.
type Config struct {
	// Self is this member's name. Required.
	Self string
	// Local has the providers that run on this member, host-bound or not. Required.
	Local *provider.Registry
	// Owner returns the member that owns a host-bound provider, or "" for a provider that any member can call. Required.
	Owner func(providerName string) string
	// Capabilities returns the constant capabilities of a provider that another member owns. Required.
	Capabilities func(providerName string) provider.Capabilities
	// Conns reaches other members. Required.
	Conns Conns
}

// Directory looks up providers by name, whether they run on this server or are bound to another server's host.
type Directory struct{ config Config }

// NewDirectory returns a directory.
func NewDirectory(c Config) (*Directory, error) {
	if c.Self == "" || c.Local == nil || c.Owner == nil || c.Capabilities == nil || c.Conns == nil {
		return nil, errs.New(errs.Internal, "cannot make a provider directory: a required field of its configuration is missing")
	}
	return &Directory{c}, nil
}

// Provider returns the named provider, or a client for it if another member owns it. The client implements FirewallGroups if
// Capabilities.Grouped is set.
func (d *Directory) Provider(name string) (provider.Provider, error) {
	if owner := d.config.Owner(name); owner != "" && owner != d.config.Self {
		c := &client{name: name, conn: d.toOwner(name, owner), capabilities: d.config.Capabilities(name)}
		if c.capabilities.Grouped {
			return firewallClient{c}, nil
		}
		return c, nil
	}
	return d.config.Local.Provider(name)
}

func (d *Directory) toOwner(name, owner string) ConnFunc {
	return func(ctx context.Context) (*grpc.ClientConn, error) {
		conn, err := d.config.Conns.Conn(ctx, owner)
		if err != nil {
			return nil, provider.Errorf(provider.Unknown, "cannot reach %s, the owner of provider %s: %w", owner, name, err)
		}
		return conn, nil
	}
}

// ConnFunc is a grpc.ClientConnInterface that looks up the connection for each call.
type ConnFunc func(context.Context) (*grpc.ClientConn, error)

// Invoke implements grpc.ClientConnInterface.
func (f ConnFunc) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	conn, err := f(ctx)
	if err != nil {
		return err
	}
	return conn.Invoke(ctx, method, request, response, options...)
}

// NewStream implements grpc.ClientConnInterface.
func (f ConnFunc) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := f(ctx)
	if err != nil {
		return nil, err
	}
	return conn.NewStream(ctx, d, method, opts...)
}
