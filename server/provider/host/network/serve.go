package network

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/machine/ntp"
	"github.com/provisionr/provisionr/server/provider"
)

// Serve serves the package proxy and NTP on the gateways of all current and future networks until ctx ends. Networks that are
// recorded are recreated first, so that machines work again after the host lost them. A service that cannot listen is tried again
// every ten seconds.
func (m *Manager) Serve(ctx context.Context, proxy http.Handler) {
	m.restore(ctx)
	var services sync.WaitGroup
	defer services.Wait()
	running := map[string]netip.Addr{}
	for {
		m.mu.Lock()
		networks, changed := maps.Clone(m.networks), m.changed
		m.mu.Unlock()
		for name, n := range networks {
			if running[name] == n.Gateway {
				continue
			}
			running[name] = n.Gateway
			services.Go(func() { m.supervise(ctx, "package proxy", n, func() error { return serveProxy(ctx, proxy, n) }) })
			services.Go(func() { m.supervise(ctx, "time server", n, func() error { return serveTime(ctx, n) }) })
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// restore recreates the recorded networks, continuing after errors.
func (m *Manager) restore(ctx context.Context) {
	m.mu.Lock()
	networks := maps.Clone(m.networks)
	m.mu.Unlock()
	for _, n := range networks {
		if err := m.ensure(ctx, n); err != nil && ctx.Err() == nil {
			m.config.Logger.ErrorContext(ctx, "cannot restore network", "network", n.Name, "error", err)
		}
	}
}

// supervise runs a service and restarts it after failures until ctx ends.
func (m *Manager) supervise(ctx context.Context, name string, n Network, serve func() error) {
	const pause = 10 * time.Second
	for {
		err := serve()
		if ctx.Err() != nil {
			return
		}
		m.config.Logger.ErrorContext(ctx, "service of a network failed", "service", name, "network", n.Name, "gateway", n.Gateway, "error", err)
		if provider.Sleep(ctx, pause) != nil {
			return
		}
	}
}

func serveProxy(ctx context.Context, cache http.Handler, n Network) error {
	listener, err := net.Listen("tcp4", netip.AddrPortFrom(n.Gateway, proxyPort).String())
	if err != nil {
		return err
	}
	server := &http.Server{
		Handler: onlyFrom(n.Prefix, cache), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
	}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	return server.Serve(listener)
}

// onlyFrom refuses clients from outside the network: they might reach the gateway's address through another interface.
func onlyFrom(prefix netip.Prefix, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client, err := netip.ParseAddrPort(r.RemoteAddr)
		if err != nil || !prefix.Contains(client.Addr()) {
			http.Error(w, "only for machines of the network", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func serveTime(ctx context.Context, n Network) error {
	// SO_REUSEADDR allows sharing the port with a time daemon of the host that listens on all addresses.
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var failed error
		err := c.Control(func(fd uintptr) { failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) })
		return errors.Join(err, failed)
	}}
	conn, err := config.ListenPacket(ctx, "udp4", netip.AddrPortFrom(n.Gateway, ntp.Port).String())
	if err != nil {
		return err
	}
	return (&ntp.Responder{}).Serve(ctx, conn)
}
