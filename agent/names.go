package agent

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/desired/cache"
	"github.com/provisionr/provisionr/agent/dns/stub"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/resolver"
	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/internal/errs"
)

// RelayNames runs the DNS relay on the sockets that systemd has passed to this process, until ctx ends. The relay is a separate process
// that passes the machine's DNS queries to the resolver inside the agent (the stub). While the agent is down, the relay answers from
// the agent's cached desired state or forwards the query. See [stub.Relay].
func RelayNames(ctx context.Context, h *host.Host, logger *slog.Logger) error {
	sockets, err := passedSockets()
	if err != nil {
		return errs.New(errs.Invalid, "cannot answer names: %w", err).WithHint("run `systemctl start %s` instead", resolver.RelaySocket)
	}
	relay, err := stub.NewRelay(stubConfig(h, logger), cachedStateReader(h))
	if err != nil {
		return err
	}
	return relay.Run(ctx, sockets)
}

// passedSockets returns the sockets of [resolver.RelaySocket], which systemd numbers from 3 in the unit's order (sd_listen_fds(3)).
func passedSockets() (dnsserver.Sockets, error) {
	if os.Getenv("LISTEN_FDS") != "2" {
		return dnsserver.Sockets{}, errors.New("systemd has not passed two sockets")
	}
	packets, udpErr := net.FilePacketConn(os.NewFile(3, "udp"))
	streams, tcpErr := net.FileListener(os.NewFile(4, "tcp"))
	udp, isUDP := packets.(*net.UDPConn)
	tcp, isTCP := streams.(*net.TCPListener)
	if !isUDP || !isTCP {
		return dnsserver.Sockets{}, errors.Join(errors.New("the sockets are not for UDP and TCP"), udpErr, tcpErr)
	}
	return dnsserver.Sockets{UDP: udp, TCP: tcp}, nil
}

// cachedStateReader returns a function that reads the desired state from the agent's cache. That function returns nil if the cache is
// unusable or has not changed since the last read.
func cachedStateReader(h *host.Host) func() *desired.State {
	dir := filepath.Join(h.Root, CacheDir)
	var seen time.Time
	return func() *desired.State {
		info, err := os.Stat(dir) // Each save renames a file in it.
		if err != nil || info.ModTime().Equal(seen) {
			return nil
		}
		// Skip validation: only the DNS names are used, so settings that this release would reject do not matter.
		state, err := cache.Read(dir, func(*desired.State, *desired.Validator) {})
		if err == nil {
			seen = info.ModTime()
		}
		return state
	}
}

func stubConfig(h *host.Host, logger *slog.Logger) stub.Config {
	return stub.Config{Logger: logger, Upstreams: func() []netip.AddrPort {
		// The file is missing only until the resolver resource has run, and until then no program uses the stub.
		list, err := h.ReadFile(resolver.UpstreamsPath)
		if err != nil {
			return nil
		}
		return stub.ParseUpstreams(string(list))
	}}
}
