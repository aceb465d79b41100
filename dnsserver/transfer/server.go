package transfer

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"

	"github.com/provisionr/provisionr/dnsserver/tsig"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// Config configures a [Server].
type Config struct {
	// Set returns the zones being served. Required.
	Set func() *zone.Set
	// Policy returns a zone's transfer policy. The origin is in lower case with final dot. Required.
	Policy func(origin string) Policy
	// Online answers TSIG-signed queries that request DNSSEC records from online-signed zones. It receives the query without the TSIG
	// record. If Online is nil, such queries get SERVFAIL.
	Online func(ctx context.Context, set *zone.Set, query []byte, tcp bool) []byte
	// Logger is required.
	Logger *slog.Logger
	// JournalSize limits each zone's journal of changes for incremental transfers, in octets. Zero means [DefaultJournalSize].
	JournalSize int
	// MaxTransfers limits the number of concurrent transfers. Further transfers wait. Zero means 16.
	MaxTransfers int
	// Dial connects to a secondary for NOTIFY. Nil means UDP from any address.
	Dial func(ctx context.Context, to netip.AddrPort) (net.Conn, error)
}

// Policy controls who may transfer a zone. The zero value allows nobody.
type Policy struct {
	// Keys authorize transfers and may sign other queries for the zone. A matching name is not enough: another zone's key of the same
	// name grants no access.
	Keys []tsig.Key
	// Secondaries receive a NOTIFY when the zone changes.
	Secondaries []Secondary
}

// Secondary is a server that keeps a copy of a zone.
type Secondary struct {
	Address netip.AddrPort
	// Key signs NOTIFY messages to the secondary. With the zero key they are unsigned.
	Key tsig.Key
}

// Server handles transfers, NOTIFY and TSIG-signed queries, and notifies secondaries. It is safe for concurrent use.
type Server struct {
	cfg               Config
	transferSemaphore chan struct{}
	notices           notifyQueue

	mu       sync.Mutex
	journals map[string]*Journal
}

// New returns a server. Use [Server.Special] as the Special callback of a dnsserver.Config, and call [Server.Run] to send
// notifications. For each new version of a zone, call [Server.Delta] before serving it and [Server.Notify] afterwards.
func New(cfg Config) (*Server, error) {
	switch {
	case cfg.Set == nil:
		return nil, errors.New("transfer: no zones")
	case cfg.Policy == nil:
		return nil, errors.New("transfer: no policy")
	case cfg.Logger == nil:
		return nil, errors.New("transfer: no logger")
	}
	if cfg.MaxTransfers <= 0 {
		cfg.MaxTransfers = 16
	}
	if cfg.Dial == nil {
		cfg.Dial = func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "udp", to.String())
		}
	}
	return &Server{
		cfg: cfg, transferSemaphore: make(chan struct{}, cfg.MaxTransfers), journals: map[string]*Journal{},
		notices: notifyQueue{wake: make(chan struct{}, 1), changed: map[string]bool{}, codes: map[target]zone.Rcode{}},
	}, nil
}

// Delta records the difference between two versions of a zone before the second is published; see [Journal.Add]. Skipping a version
// forces secondaries into a full transfer. If to is nil, the zone is being removed.
func (s *Server) Delta(from, to *zone.Zone, names []string) {
	if to == nil {
		if from != nil {
			s.dropJournal(from.Origin())
		}
		return
	}
	if to.Mode() == zone.Online || len(s.cfg.Policy(to.Origin()).Keys) == 0 {
		s.dropJournal(to.Origin())
		return
	}
	s.journal(to.Origin()).Add(from, to, names)
}

func (s *Server) journal(origin string) *Journal {
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.journals[origin]
	if j == nil {
		j = NewJournal(s.cfg.JournalSize)
		s.journals[origin] = j
	}
	return j
}

func (s *Server) dropJournal(origin string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.journals, origin)
}

// Special answers a transfer, a NOTIFY or a TSIG-signed query. It calls send for each response message, which send must not retain. The
// options go into the first message's OPT record. Errors come from send or ctx.
func (s *Server) Special(ctx context.Context, from netip.AddrPort, query []byte, tcp bool, options []byte, send func(msg []byte) error) error {
	r := request{server: s, set: s.cfg.Set(), from: from, tcp: tcp, options: options, send: send}
	return r.answer(ctx, query)
}
