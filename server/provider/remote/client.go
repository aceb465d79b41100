package remote

import (
	"context"
	"errors"
	"io"
	"iter"
	"net/netip"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Client calls a provider in another process through the gRPC ProviderService. It has every optional method, whether or not the remote
// provider supports it.
type Client interface {
	provider.Provider
	provider.Starter
	provider.Identified
	provider.Checker
	provider.DiskKeeper
	provider.FirewallGroups
	provider.Imager
	provider.Balancer
}

// NewClient returns a client for the named provider at the other end of conn.
func NewClient(name string, conn grpc.ClientConnInterface, c provider.Capabilities) Client {
	return firewallClient{&client{name: name, conn: conn, capabilities: c}}
}

type client struct {
	name         string
	conn         grpc.ClientConnInterface
	capabilities provider.Capabilities
}

func (c *client) Capabilities() provider.Capabilities { return c.capabilities }

func (c *client) service() memberv1.ProviderServiceClient {
	return memberv1.NewProviderServiceClient(providerErrorConn{c.conn})
}

// providerErrorConn converts the failures of unary calls to provider errors.
type providerErrorConn struct{ grpc.ClientConnInterface }

func (c providerErrorConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	err := c.ClientConnInterface.Invoke(ctx, method, request, response, options...)
	if status.Code(err) == codes.Unimplemented {
		return provider.Errorf(provider.Unknown, "the provider's program lacks the method %s: build the plugin with this release", path.Base(method))
	}
	return provider.FromRPC(err)
}

func (c *client) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return func(yield func(provider.Instance, error) bool) {
		// Cancel the stream if the caller stops early.
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := c.service().List(ctx, &memberv1.ListRequest{Provider: c.name})
		for err == nil {
			var m *memberv1.Instance
			if m, err = stream.Recv(); errors.Is(err, io.EOF) {
				return
			} else if err != nil {
				break
			}
			var i provider.Instance
			if i, err = decodeInstance(m); err == nil && !yield(i, nil) {
				return
			}
		}
		yield(provider.Instance{}, provider.FromRPC(err))
	}
}

func (c *client) Launch(ctx context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	m, err := c.service().Launch(ctx, &memberv1.LaunchRequest{Provider: c.name, Request: r.Request, UserData: r.UserData})
	if err != nil {
		return provider.Instance{}, err
	}
	return decodeInstance(m)
}

func (c *client) Terminate(ctx context.Context, machineID, providerID string) error {
	_, err := c.service().Terminate(ctx, &memberv1.TerminateRequest{Provider: c.name, MachineId: machineID, ProviderId: providerID})
	return err
}

func (c *client) Restart(ctx context.Context, machineID, providerID string) error {
	_, err := c.service().Restart(ctx, &memberv1.RestartRequest{Provider: c.name, MachineId: machineID, ProviderId: providerID})
	return err
}

func (c *client) Start(ctx context.Context, machineID, providerID string) error {
	_, err := c.service().Start(ctx, &memberv1.StartRequest{Provider: c.name, MachineId: machineID, ProviderId: providerID})
	return err
}

func (c *client) Resolve(ctx context.Context, wish *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return c.service().Resolve(ctx, &memberv1.ResolveRequest{Provider: c.name, Wish: wish})
}

func (c *client) Prune(ctx context.Context, machineID, keep string) error {
	_, err := c.service().Prune(ctx, &memberv1.PruneRequest{Provider: c.name, MachineId: machineID, Keep: keep})
	return err
}

func (c *client) Console(ctx context.Context, machineID, providerID string) (string, error) {
	r, err := c.service().Console(ctx, &memberv1.ConsoleRequest{Provider: c.name, MachineId: machineID, ProviderId: providerID})
	return r.GetConsole(), err
}

func (c *client) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	return c.service().EnsureNetwork(ctx, &memberv1.EnsureNetworkRequest{Provider: c.name, Network: n})
}

func decodeInstance(m *memberv1.Instance) (provider.Instance, error) {
	i := provider.Instance{
		MachineID: m.GetMachineId(), ProviderID: m.GetProviderId(), State: provider.State(m.GetState()), Notice: m.GetNotice(),
	}
	switch i.State {
	case provider.Starting, provider.Running, provider.Stopped, provider.Gone:
	default:
		return provider.Instance{}, provider.Errorf(provider.Unknown, "machine %s is in a state unknown to this version: %q",
			i.MachineID, m.GetState())
	}
	for _, a := range []struct {
		text string
		to   *netip.Addr
	}{{m.GetAddress(), &i.Address}, {m.GetAddress6(), &i.Address6}, {m.GetPublicAddress(), &i.Public}} {
		if a.text == "" {
			continue
		}
		address, err := netip.ParseAddr(a.text)
		if err != nil {
			return provider.Instance{}, provider.Errorf(provider.Unknown, "machine %s: %w", i.MachineID, err)
		}
		*a.to = address
	}
	return i, nil
}
