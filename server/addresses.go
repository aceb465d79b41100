package server

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// lookupTimeout bounds the delay that a resolver adds to a start. It may depend on this very server.
const lookupTimeout = 5 * time.Second

// ownAddresses returns those of the host that others may reach.
func ownAddresses() (own []netip.Addr) {
	addresses, _ := net.InterfaceAddrs() // Callers handle an empty result.
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
			own = append(own, prefix.Addr())
		}
	}
	return own
}

// advertisedAddress looks the advertised name up, because machines' resolvers and firewalls need an address. It returns the name if
// there is none.
func (c *Config) advertisedAddress() string {
	if _, err := netip.ParseAddr(c.Advertise); err == nil || c.Advertise == "localhost" {
		return c.Advertise
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", c.Advertise)
	if err == nil {
		// /etc/hosts often gives a host's own name a loopback address.
		for _, candidates := range [][]netip.Addr{found, slices.Clone(c.Listen), ownAddresses()} {
			if usable := slices.DeleteFunc(candidates, func(a netip.Addr) bool { return !a.IsGlobalUnicast() }); len(usable) > 0 {
				firstIPv4 := slices.IndexFunc(usable, func(a netip.Addr) bool { return a.Unmap().Is4() })
				return usable[max(0, firstIPv4)].Unmap().String()
			}
		}
	}
	c.Logger.Warn("the advertised name has no address, so machines do not use this server's DNS", "name", c.Advertise, "err", err)
	return c.Advertise
}

// listenDNS falls back on those of the host's addresses that are free, unless the operator chose some. The wildcard cannot be had
// beside systemd-resolved, and a cloud's public address is on no interface.
func (s *Server) listenDNS(ctx context.Context, group *errgroup.Group, hosts []netip.Addr) error {
	err := s.names.Listen(ctx, group, hosts)
	shared := errors.Is(err, syscall.EADDRINUSE) && hosts[0].IsUnspecified()
	if len(s.config.Listen) > 0 || !shared && !errors.Is(err, syscall.EADDRNOTAVAIL) {
		return err
	}
	var served []netip.Addr
	for _, address := range ownAddresses() {
		switch err := s.names.Listen(ctx, group, []netip.Addr{address}); {
		case err == nil:
			served = append(served, address)
		case address.String() == s.address, slices.Contains(hosts, address):
			return err // Machines would ask another program there.
		}
	}
	if len(served) == 0 {
		return err
	}
	s.config.Logger.Info("serving DNS on the host's present addresses", "addresses", served, "because", err)
	return nil
}
