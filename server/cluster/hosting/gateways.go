package hosting

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// gatewayRetry is the pause between attempts to listen on a gateway, whose bridge may not exist yet.
const gatewayRetry = time.Second

// GatewayOf returns the default gateway of a network on a member's host.
func GatewayOf(cidr netip.Prefix) netip.Addr { return cidr.Masked().Addr().Next() }

// GatewaysOf returns a member's address in each network of its own providers. Machines reach the member and its DNS there.
func GatewaysOf(snapshot *state.Snapshot, member string) map[string]netip.Addr {
	all := map[string]netip.Addr{}
	for n := range snapshot.Networks() {
		if GatewayOwner(snapshot, n) != member {
			continue
		}
		if gateway, err := netip.ParseAddr(n.GetSpec().GetGateway()); err == nil {
			all[n.GetMetadata().GetName()] = gateway
		} else if cidr, err := netip.ParsePrefix(n.GetSpec().GetCidr()); err == nil {
			all[n.GetMetadata().GetName()] = GatewayOf(cidr)
		}
	}
	return all
}

// GatewayOwner returns the member whose host is the gateway of a network, or "".
func GatewayOwner(snapshot *state.Snapshot, n *provisionrv1.Network) string {
	p := snapshot.Provider(n.GetSpec().GetProvider())
	if !spec.OnHost(p) {
		return ""
	}
	return spec.Owner(p)
}

// Gateways makes a server (member) reachable from the machines that run on its own host. Those machines are on bridge networks whose
// gateway address, such as 10.88.0.1, belongs to the host. For each such network, Gateways opens the server's TCP ports and DNS on that
// address. All fields are required.
type Gateways struct {
	// Member is the member's name.
	Member string
	Store  *state.Store
	// Current reports whether Store has caught up with the cluster, and Register updates the member's record.
	Current  func() bool
	Register func(context.Context) error
	// Ports maps each TCP port to the function that takes over its listeners.
	Ports map[uint16]func(net.Listener)
	// Listening reports whether the TCP ports are open on an address already.
	Listening func(netip.Addr) bool
	// ListenDNS starts DNS servers on the addresses, as goroutines of the group.
	ListenDNS func(context.Context, *errgroup.Group, []netip.Addr) error
	Logger    *slog.Logger
}

// Run watches the networks until ctx ends. For each new gateway address, it updates the server's record and starts listening. The
// addresses in known are already served. The listeners of a deleted network stay open until the server stops, which is harmless.
func (g *Gateways) Run(ctx context.Context, known []netip.Addr) error {
	served := slices.Clone(known)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		for {
			changed := g.Store.Watch(state.TableNetworks, state.TableProviders)
			var again <-chan time.Time
			wanted := GatewaysOf(g.Store.Read(), g.Member)
			if g.Current() && !g.publish(ctx) {
				again = time.After(gatewayRetry)
			}
			for _, gateway := range wanted {
				switch {
				case slices.Contains(served, gateway):
				case g.serve(ctx, group, gateway):
					served = append(served, gateway)
				default:
					again = time.After(gatewayRetry)
				}
			}
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-again:
			}
		}
	})
	return group.Wait()
}

// publish updates this member's record and reports whether that succeeded.
func (g *Gateways) publish(ctx context.Context) bool {
	if g.Store.Read().Member(g.Member) == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	err := g.Register(ctx)
	if err != nil && ctx.Err() == nil {
		g.Logger.Warn("cannot publish this server's address on a network", "err", err)
	}
	return err == nil
}

// serve listens on a gateway. It returns false if the host does not have the address yet.
func (g *Gateways) serve(ctx context.Context, group *errgroup.Group, gateway netip.Addr) bool {
	opened := map[uint16]net.Listener{}
	if g.Listening(gateway) {
		// The TCP ports are already open. DNS needs the address itself.
		if !hasAddress(gateway) {
			return false
		}
	} else {
		for port := range g.Ports {
			l, err := net.Listen("tcp", netip.AddrPortFrom(gateway, port).String())
			if err != nil {
				for _, l := range opened {
					l.Close()
				}
				return false
			}
			opened[port] = l
		}
	}
	// A DNS port in use is not fatal, because machines resolve each other's names locally.
	if err := g.ListenDNS(ctx, group, []netip.Addr{gateway}); err != nil {
		g.Logger.Error("cannot answer dns on a gateway", "gateway", gateway, "err", err)
	}
	for port, l := range opened {
		g.Ports[port](l)
	}
	g.Logger.Info("serving a network", "gateway", gateway)
	return true
}

func hasAddress(a netip.Addr) bool {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	return slices.ContainsFunc(addresses, func(have net.Addr) bool {
		prefix, err := netip.ParsePrefix(have.String())
		return err == nil && prefix.Addr() == a
	})
}
