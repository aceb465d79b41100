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

// lookupTimeout limits the DNS lookup at startup, because the host's resolver may depend on this server.
const lookupTimeout = 5 * time.Second

// ownAddresses returns the global unicast addresses of the host's interfaces.
func ownAddresses() (own []netip.Addr) {
	addresses, _ := net.InterfaceAddrs() // Callers handle an empty result.
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
			own = append(own, prefix.Addr())
		}
	}
	return own
}

// advertisedAddress resolves the advertised host name, because machines' resolvers and firewalls need an IP address. It returns the
// name unchanged if it finds no address.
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

// listenDNS serves DNS on hosts. If they cannot be bound and the operator configured no listen addresses, it falls back to those of the
// host's own addresses that are free. That is needed because systemd-resolved prevents binding the wildcard address, and because a
// cloud's public address is on no interface.
func (s *Server) listenDNS(ctx context.Context, group *errgroup.Group, hosts []netip.Addr) error {
	err := s.dns.Listen(ctx, group, hosts)
	wildcardInUse := errors.Is(err, syscall.EADDRINUSE) && hosts[0].IsUnspecified()
	canFallBack := wildcardInUse || errors.Is(err, syscall.EADDRNOTAVAIL)
	if len(s.config.Listen) > 0 || !canFallBack {
		return err
	}
	var served []netip.Addr
	for _, address := range ownAddresses() {
		switch err := s.dns.Listen(ctx, group, []netip.Addr{address}); {
		case err == nil:
			served = append(served, address)
		case address.String() == s.address, slices.Contains(hosts, address):
			return err // Machines would send their queries to another program at this address.
		}
	}
	if len(served) == 0 {
		return err
	}
	s.config.Logger.Info("serving DNS on the host's present addresses", "addresses", served, "because", err)
	return nil
}
