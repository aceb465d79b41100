package server

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// gatewayRetry is the pause between attempts to listen on a gateway, whose bridge may not exist yet.
const gatewayRetry = time.Second

// gateways returns this host's address in each network of its own providers. Machines reach the member and its DNS there.
func (s *Server) gateways(snapshot *state.Snapshot) map[string]netip.Addr {
	all := map[string]netip.Addr{}
	for n := range snapshot.Networks() {
		if s.gatewayOwner(snapshot, n) != s.config.Name {
			continue
		}
		if gateway, err := netip.ParseAddr(n.GetSpec().GetGateway()); err == nil {
			all[n.GetMetadata().GetName()] = gateway
		} else if cidr, err := netip.ParsePrefix(n.GetSpec().GetCidr()); err == nil {
			all[n.GetMetadata().GetName()] = gatewayOf(cidr)
		}
	}
	return all
}

// gatewayOwner returns the member whose host is the gateway of a network, or "".
func (s *Server) gatewayOwner(snapshot *state.Snapshot, n *provisionrv1.Network) string {
	p := snapshot.Provider(n.GetSpec().GetProvider())
	if !builderOf(p).host {
		return ""
	}
	return spec.Owner(p)
}

// serveGateways publishes and listens on the gateway of each new network. Those in known are already served. The listeners of a
// deleted network stay open until the member stops, which is harmless.
func (s *Server) serveGateways(ctx context.Context, known []netip.Addr) error {
	served := slices.Clone(known)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		for {
			changed := s.store.Watch(state.TableNetworks, state.TableProviders)
			var again <-chan time.Time
			wanted := s.gateways(s.store.Read())
			if s.member.Current() && !s.publishGateways(ctx) {
				again = time.After(gatewayRetry)
			}
			for _, gateway := range wanted {
				switch {
				case slices.Contains(served, gateway):
				case s.serveGateway(ctx, group, gateway):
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

// publishGateways updates this member's record and reports whether that succeeded.
func (s *Server) publishGateways(ctx context.Context) bool {
	if s.store.Read().Member(s.config.Name) == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	err := s.member.Register(ctx)
	if err != nil && ctx.Err() == nil {
		s.config.Logger.Warn("cannot publish this server's address on a network", "err", err)
	}
	return err == nil
}

// serveGateway listens on a gateway. It returns false if the host does not have the address yet.
func (s *Server) serveGateway(ctx context.Context, group *errgroup.Group, gateway netip.Addr) bool {
	var opened []net.Listener
	fail := func() bool {
		for _, l := range opened {
			l.Close()
		}
		return false
	}
	if s.config.listensOn(gateway) {
		// The TCP ports are already open. DNS needs the address itself: see dnsHosts.
		if !hasAddress(gateway) {
			return false
		}
	} else {
		for _, port := range []uint16{s.config.Ports.API, s.config.Ports.Agent} {
			l, err := net.Listen("tcp", netip.AddrPortFrom(gateway, port).String())
			if err != nil {
				return fail()
			}
			opened = append(opened, l)
		}
	}
	// A DNS port in use is not fatal, because machines resolve each other's names locally.
	names, dns := errgroup.WithContext(ctx)
	if err := s.names.Listen(dns, names, []netip.Addr{gateway}); err != nil {
		s.config.Logger.Warn("cannot answer dns on a gateway", "gateway", gateway, "err", err)
		return fail()
	}
	group.Go(func() error {
		if err := names.Wait(); err != nil && ctx.Err() == nil {
			s.config.Logger.Error("dns on a gateway has ended", "gateway", gateway, "err", err)
		}
		return nil
	})
	if len(opened) == 2 {
		s.apiPort.add(opened[0])
		s.agentPort.add(opened[1])
	}
	s.config.Logger.Info("serving a network", "gateway", gateway)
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
