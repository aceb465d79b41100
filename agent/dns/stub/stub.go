package stub

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/internal/port"
)

// Programs ask the relay at relayAddr, which asks the agent at defaultAddr.
var (
	relayAddr   = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 62}), port.DNS)
	defaultAddr = netip.AddrPortFrom(relayAddr.Addr(), port.Stub)
)

// maxConns bounds the TCP connections.
const maxConns = 64

// Config of a Stub.
type Config struct {
	// Addr to listen on. Zero means 127.0.0.62:62.
	Addr netip.AddrPort
	// Upstreams returns the servers for names that are not the cluster's; it is called for each such question. Nil, or an
	// empty list, means that they are refused.
	Upstreams func() []netip.AddrPort
	// Logger is required.
	Logger *slog.Logger
	// ServerTimeout is how long each of the cluster's servers has to answer. Zero means 1 s. UpstreamTimeout is the same
	// for upstreams, which may have to query other servers. Zero means 3 s.
	ServerTimeout, UpstreamTimeout time.Duration
}

// Stub answers DNS queries of the machine.
type Stub struct {
	cfg      Config
	snapshot atomic.Pointer[snapshot]
	// stale caches the servers' latest answers, for use while they are unreachable. The cached bytes must not be modified.
	stale *lru.Cache[string, []byte]
	// calls are the queries in flight to the cluster's servers, and upstreamCalls those to upstreams. A reverse query may be in both.
	calls, upstreamCalls calls
	// serversDownUntil is the time, in Unix nanoseconds, until which cached answers are served without trying the servers.
	serversDownUntil atomic.Int64
	// upstream is how many queries wait for upstreams.
	upstream atomic.Int64
	health   upstreamHealth
	// awaitNames is set by [Stub.OnMissingPeer], or nil.
	awaitNames func()

	mu     sync.Mutex
	server *dnsserver.Server
}

// snapshot contains the zones and servers of one desired state. It is immutable.
type snapshot struct {
	replica *replica
	// served contains all zones with local records. cluster is the subset for which missing names are forwarded to the cluster's
	// servers.
	served, cluster *zone.Set
	servers         []netip.AddrPort
}

// New makes a Stub.
func New(cfg Config) (*Stub, error) {
	if cfg.Logger == nil {
		return nil, errors.New("stub: a logger is required")
	}
	if !cfg.Addr.IsValid() {
		cfg.Addr = defaultAddr
	}
	if cfg.Upstreams == nil {
		cfg.Upstreams = func() []netip.AddrPort { return nil }
	}
	cfg.ServerTimeout = cmp.Or(cfg.ServerTimeout, time.Second)
	cfg.UpstreamTimeout = cmp.Or(cfg.UpstreamTimeout, 3*time.Second)
	stale, _ := lru.New[string, []byte](maxCached) // The size is positive.
	s := &Stub{cfg: cfg, stale: stale, calls: newCalls(), upstreamCalls: newCalls()}
	s.snapshot.Store(&snapshot{})
	return s, nil
}

// Set atomically replaces the stub's names and servers. Its cost depends on how many members differ from the previous state. The stub
// retains state, which the caller must not modify. After an error, nothing has changed.
func (s *Stub) Set(state *desired.State) error {
	r, err := s.snapshot.Load().replica.with(state)
	if err != nil {
		return err
	}
	w := &snapshot{replica: r}
	if w.served, w.cluster, err = r.sets(); err != nil {
		return err
	}
	for _, text := range state.Machine.GetDnsServers() {
		// A server that is given by name could only be found through this stub.
		if addr, err := netip.ParseAddrPort(text); err == nil && addr != s.cfg.Addr && addr != relayAddr {
			w.servers = append(w.servers, addr)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.snapshot.Store(w)
	s.serversDownUntil.Store(0)
	if s.server != nil {
		s.server.Use(w.served)
	}
	return nil
}

// Run serves until ctx ends, which is not an error. It may be called again after it returned.
func (s *Stub) Run(ctx context.Context) error {
	server, err := dnsserver.New(dnsserver.Config{
		Addrs: []netip.AddrPort{s.cfg.Addr}, Logger: s.cfg.Logger, MaxConns: maxConns, Readers: 1, Fallback: s.forward,
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	err = server.Set(s.snapshot.Load().served.Zones())
	s.server = server
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.server = nil
	}()
	if err != nil {
		return err
	}
	return server.Run(ctx)
}

// ParseUpstreams parses one address per line, with an optional port (default 53). It skips invalid lines and the stub's own address.
func ParseUpstreams(text string) []netip.AddrPort {
	var upstreams []netip.AddrPort
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		addr, err := netip.ParseAddrPort(line)
		if err != nil {
			host, err := netip.ParseAddr(line)
			if err != nil {
				continue
			}
			addr = netip.AddrPortFrom(host, 53)
		}
		if addr != relayAddr && !slices.Contains(upstreams, addr) {
			upstreams = append(upstreams, addr)
		}
	}
	return upstreams
}
