package dnsserver

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// maxID bounds [Config.ID], in octets.
const maxID = 64

// ErrTooLarge means that a UDP answer exceeds the size limit for its client.
var ErrTooLarge = errors.New("dnsserver: the answer is too large for udp")

// Config configures a [Server]. Only Logger and either Addrs or Sockets are required.
type Config struct {
	// Addrs are the addresses to listen on, each for both UDP and TCP. Port 0 selects a free port.
	Addrs []netip.AddrPort
	// Sockets are already open, for example by systemd. Run serves them too, and closes them.
	Sockets []Sockets
	// Logger is required.
	Logger *slog.Logger
	// MaxConns limits the number of TCP connections. Further connections are closed immediately. Zero means 256. Sources that Known
	// rejects may use three quarters of the limit in total, and one quarter per IPv4 /24 or IPv6 /56.
	MaxConns int
	// IdleTimeout is how long the server waits for a TCP client to send a complete query or to read a response before it closes the
	// connection. Zero means 10 s (RFC 7766 section 6.2.3). When three quarters of MaxConns are in use, the wait for a query drops to a
	// quarter of IdleTimeout.
	IdleTimeout time.Duration
	// Readers is the number of goroutines per address that read UDP queries. Each has its own socket. Zero means GOMAXPROCS.
	Readers int
	// ID is the server's NSID (RFC 5001), at most 64 octets. If empty, none is sent.
	ID string

	// Known reports whether a source is in a network trusted not to spoof addresses. Other sources are subject to RateLimit and,
	// without a cookie, get UDP answers of at most three times the query's size. It is called concurrently, for every query. Nil
	// trusts all sources.
	Known func(netip.Addr) bool
	// RateLimit is the number of UDP answers per second for each IPv4 /24 or IPv6 /56 that Known rejects. It applies separately to
	// positive answers, NODATA, NXDOMAIN, errors, and queries for the callbacks below. Excess answers are alternately truncated and
	// dropped. Zero means no limit.
	//
	// For clients that use a valid cookie or TCP, only the queries passed to Online are limited, and the excess gets SERVFAIL.
	RateLimit int
	// Cookies returns the current server cookie secret (RFC 7873, RFC 9018) and the previous one, which is still accepted. All servers
	// of a zone should share them. It is called for every batch of queries. Nil, or zero secrets, disable cookies.
	Cookies func() [2][16]byte

	// Fallback answers well-formed queries that no zone covers. It returns a complete DNS message, or nil to send no response. ctx is
	// canceled when the server stops. If Fallback is nil, such queries get REFUSED.
	Fallback func(ctx context.Context, query []byte, tcp bool) []byte
	// Special handles AXFR, IXFR, NOTIFY and TSIG-signed messages. It must call send for each response message. If the first message
	// has an OPT record, it must include options, the server's encoded EDNS options.
	//
	// UDP allows one message, and send returns [ErrTooLarge] if it exceeds the client's size limit. Over TCP, send fails if the client
	// does not read, and an error from Special closes the connection. If Special is nil, NOTIFY gets NOTIMP and the other messages get
	// REFUSED.
	Special func(ctx context.Context, from netip.AddrPort, query []byte, tcp bool, options []byte, send func(msg []byte) error) error
	// Online answers queries for zones that use DNSSEC online signing, where signatures are made at query time. It returns a message
	// that ends in an OPT record without options, to which the server adds its own options, or nil to send no response. If Online is
	// nil, such queries get SERVFAIL.
	Online func(ctx context.Context, set *zone.Set, query []byte, tcp bool) []byte
	// MaxFallback bounds the UDP queries waiting for Fallback, Special or Online; further ones are dropped. Zero means 256.
	MaxFallback int
}

// Server is an authoritative DNS server. Create it with [New], give it zones with [Server.Set], and start it with [Server.Run].
type Server struct {
	cfg           Config
	set           atomic.Pointer[zone.Set]
	limiter       *limiter
	ready         chan struct{}
	addrs         []netip.AddrPort
	slowSemaphore chan struct{}
	conns         connLimiter

	mu    sync.Mutex
	stats Stats
}

// New returns a server without zones. It does not open any sockets until [Server.Run] is called.
func New(cfg Config) (*Server, error) {
	switch {
	case len(cfg.Addrs) == 0 && len(cfg.Sockets) == 0:
		return nil, errors.New("dnsserver: no address to listen on")
	case cfg.Logger == nil:
		return nil, errors.New("dnsserver: no logger")
	case len(cfg.ID) > maxID:
		return nil, errors.New("dnsserver: the id is longer than 64 octets")
	}
	for _, a := range cfg.Addrs {
		if !a.IsValid() {
			return nil, errors.New("dnsserver: invalid address to listen on")
		}
	}
	setDefault(&cfg.MaxConns, 256)
	setDefault(&cfg.IdleTimeout, 10*time.Second)
	setDefault(&cfg.MaxFallback, 256)
	setDefault(&cfg.Readers, runtime.GOMAXPROCS(0))
	s := &Server{
		cfg: cfg, ready: make(chan struct{}), slowSemaphore: make(chan struct{}, cfg.MaxFallback),
		conns: connLimiter{max: cfg.MaxConns, perNetwork: map[netip.Prefix]int{}},
	}
	if cfg.Known != nil {
		s.limiter = newLimiter(cfg.RateLimit)
	}
	return s, nil
}

func setDefault[T int | time.Duration](v *T, value T) {
	if *v <= 0 {
		*v = value
	}
}

// Set replaces all zones atomically: no answer mixes two sets, and queries that arrive after Set returns see the new zones. If two
// zones have the same origin, it fails and changes nothing. Before the first Set all questions get SERVFAIL.
func (s *Server) Set(zones []*zone.Zone) error {
	set, err := zone.NewSet(zones)
	if err != nil {
		return err
	}
	s.Use(set)
	return nil
}

// Use is like [Server.Set] but takes an existing set, which several servers may share.
func (s *Server) Use(set *zone.Set) { s.set.Store(set) }

// Current returns the zones being served, or nil before the first Set.
func (s *Server) Current() *zone.Set { return s.set.Load() }

// sourceOf normalizes a peer's address for the callbacks in Config: it unmaps IPv4-mapped addresses and removes the IPv6 zone.
func sourceOf(peer netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(peer.Addr().Unmap().WithZone(""), peer.Port())
}

func (s *Server) known(source netip.Addr) bool { return s.cfg.Known == nil || s.cfg.Known(source) }

// Ready returns a channel that is closed when all listeners are open.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Addr returns the first address that is listened on. It is valid once Ready is closed.
func (s *Server) Addr() netip.AddrPort { return s.addrs[0] }

// Run opens the sockets and serves queries until ctx ends, and then returns nil. It must be called only once.
func (s *Server) Run(ctx context.Context) error {
	var group sync.WaitGroup
	defer group.Wait()
	listeners, err := s.listen(ctx)
	if err != nil {
		return err
	}
	for _, l := range listeners {
		defer l.close()
		for _, conn := range l.udp {
			r := &reader{responder: responder{s: s}, conn: conn, batch: newBatch()}
			group.Go(func() { r.run(ctx) })
		}
		group.Go(func() { s.serveTCP(ctx, l.tcp) })
	}
	close(s.ready)
	s.cfg.Logger.Info("dns server listens", "addresses", s.addrs)
	<-ctx.Done()
	return nil
}
