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

// Config of a Server.
type Config struct {
	// Addrs are the addresses to listen on, each for UDP and TCP. Port 0 takes a free one. At least one, unless there are Sockets.
	Addrs []netip.AddrPort
	// Sockets are already open, for example by systemd. Run serves them too, and closes them.
	Sockets []Sockets
	// Logger is required.
	Logger *slog.Logger
	// MaxConns bounds the TCP connections; further ones are closed at once. Zero means 256. One unknown IPv4 /24 or IPv6
	// /56 may have a quarter of them, and all unknown sources together three quarters.
	MaxConns int
	// IdleTimeout closes a TCP connection without a complete query, or whose client does not read. Zero means 10 s
	// (RFC 7766 section 6.2.3). When three quarters of the connections are taken it is a quarter of that.
	IdleTimeout time.Duration
	// Readers is the number of goroutines that read UDP, each from a socket of its own, per address. Zero means one per
	// processor.
	Readers int
	// ID is the server's NSID (RFC 5001), at most 64 octets. If empty, none is sent.
	ID string

	// Known reports whether a source is in a network trusted not to spoof addresses. Other sources are subject to RateLimit and,
	// without a cookie, get UDP answers of at most three times the query's size. It is called concurrently, for every query. Nil
	// trusts all sources.
	Known func(netip.Addr) bool
	// RateLimit is the number of UDP answers per second of one kind (positive, NODATA, NXDOMAIN, errors, expensive) for an unknown
	// IPv4 /24 or IPv6 /56. Excess answers are alternately truncated and dropped. With a cookie or over TCP, only answers signed by
	// Online count, and excess queries get SERVFAIL. Zero means no limit.
	RateLimit int
	// Cookies returns the current server cookie secret (RFC 7873, RFC 9018) and the previous one, which is still accepted. All servers
	// of a zone should share them. It is called for every batch of queries. Nil, or zero secrets, disable cookies.
	Cookies func() [2][16]byte

	// Fallback answers well-formed questions that no zone answers. It returns a complete message, or nothing to stay
	// silent; ctx ends with the server. Nil means REFUSED.
	Fallback func(ctx context.Context, query []byte, tcp bool) []byte
	// Special handles AXFR, IXFR, NOTIFY and TSIG-signed messages. It calls send for each response message, and puts options in the
	// first one's OPT record, if any. UDP allows one message, and send returns [ErrTooLarge] if it exceeds the source's size limit.
	// Over TCP, send fails if the client does not read, and an error from Special closes the connection. Nil means REFUSED, or NOTIMP
	// for NOTIFY.
	Special func(ctx context.Context, from netip.AddrPort, query []byte, tcp bool, options []byte, send func(msg []byte) error) error
	// Online answers questions about zones that are signed as they are asked. It returns a message that ends in an OPT
	// record without options, to which the server adds its own, or nothing to stay silent. Nil means SERVFAIL.
	Online func(ctx context.Context, set *zone.Set, query []byte, tcp bool) []byte
	// MaxFallback bounds the UDP queries waiting for Fallback, Special or Online; further ones are dropped. Zero means 256.
	MaxFallback int
}

// Server answers DNS queries.
type Server struct {
	cfg     Config
	set     atomic.Pointer[zone.Set]
	limiter *limiter
	ready   chan struct{}
	addrs   []netip.AddrPort
	slow    chan struct{}
	conns   conns

	mu    sync.Mutex
	stats Stats
}

// New makes a server without zones. It opens nothing; Run does.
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
		cfg: cfg, ready: make(chan struct{}), slow: make(chan struct{}, cfg.MaxFallback),
		conns: conns{max: cfg.MaxConns, of: map[netip.Prefix]int{}},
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

// sourceOf returns a peer's address as the configuration's functions get it: IPv4 unmapped, and without a zone.
func sourceOf(peer netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(peer.Addr().Unmap().WithZone(""), peer.Port())
}

func (s *Server) known(source netip.Addr) bool { return s.cfg.Known == nil || s.cfg.Known(source) }

// Ready is closed when all listeners are open.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Addr returns the first address that is listened on. It is valid once Ready is closed.
func (s *Server) Addr() netip.AddrPort { return s.addrs[0] }

// Run listens and answers until ctx ends, which is not an error. It can run once.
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
