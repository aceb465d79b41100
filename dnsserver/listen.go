package dnsserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
)

// Sockets are the open sockets of one address, which must not be a wildcard. Both are required.
type Sockets struct {
	UDP *net.UDPConn
	TCP *net.TCPListener
}

// listener contains the sockets of one address. Each reader goroutine has its own UDP socket, and the kernel spreads clients over them.
type listener struct {
	udp []*net.UDPConn
	tcp *net.TCPListener
}

func (l *listener) close() {
	for _, conn := range l.udp {
		_ = conn.Close()
	}
	_ = l.tcp.Close()
}

func (s *Server) listen(ctx context.Context) (listeners []*listener, err error) {
	for _, given := range s.cfg.Sockets {
		listeners = append(listeners, &listener{udp: []*net.UDPConn{given.UDP}, tcp: given.TCP})
		s.addrs = append(s.addrs, given.TCP.Addr().(*net.TCPAddr).AddrPort())
	}
	for _, addr := range s.cfg.Addrs {
		l, err := openListener(ctx, addr, s.cfg.Readers)
		if err != nil {
			for _, l := range listeners {
				l.close()
			}
			return nil, fmt.Errorf("cannot listen for dns on %s: %w", addr, err)
		}
		listeners = append(listeners, l)
		s.addrs = append(s.addrs, netip.AddrPortFrom(addr.Addr(), uint16(l.tcp.Addr().(*net.TCPAddr).Port)))
	}
	return listeners, nil
}

// openListener opens the TCP and UDP sockets of an address. TCP comes first because its port cannot be shared, so a second server on the same
// address fails instead of receiving half of the queries. With port 0, the port that the kernel chooses for TCP may be in use for UDP,
// so it tries several times.
func openListener(ctx context.Context, addr netip.AddrPort, readers int) (*listener, error) {
	for range 8 {
		var lc net.ListenConfig
		tcp, err := lc.Listen(ctx, networkName("tcp", addr.Addr()), addr.String())
		if err != nil {
			return nil, err
		}
		l := &listener{tcp: tcp.(*net.TCPListener)}
		port := uint16(tcp.Addr().(*net.TCPAddr).Port)
		if err = l.openUDP(ctx, netip.AddrPortFrom(addr.Addr(), port), readers); err == nil {
			return l, nil
		}
		l.close()
		if addr.Port() != 0 {
			return nil, err
		}
	}
	return nil, errors.New("no port free for both udp and tcp")
}

// networkName returns the network name for net.Listen, such as "tcp4" for an IPv4 address. IPv6 addresses get no suffix, so that [::]
// listens on both families.
func networkName(protocol string, addr netip.Addr) string {
	if addr.Is4() {
		return protocol + "4"
	}
	return protocol
}

func (l *listener) openUDP(ctx context.Context, addr netip.AddrPort, readers int) error {
	lc := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		if e := raw.Control(func(fd uintptr) { err = configureUDPSocket(int(fd), readers > 1, addr.Addr().IsUnspecified()) }); e != nil {
			return e
		}
		return err
	}}
	for range readers {
		conn, err := lc.ListenPacket(ctx, networkName("udp", addr.Addr()), addr.String())
		if err != nil {
			return err
		}
		l.udp = append(l.udp, conn.(*net.UDPConn))
	}
	return nil
}
