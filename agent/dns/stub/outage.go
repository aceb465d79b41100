package stub

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

const (
	// rootQuery asks for the name servers of the root zone, which a resolver has in its cache.
	rootQuery = "\x00\x00\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00" + "\x00\x00\x02\x00\x01"
	// rootTimeout is how long each upstream has to answer it.
	rootTimeout = 500 * time.Millisecond
)

// upstreamHealth is what the forwarded queries have shown of the upstreams.
type upstreamHealth struct {
	mu sync.Mutex
	// everAnswered stays false in an isolated network, where silence is no outage.
	everAnswered bool
	// silent are the upstreams of the latest query, if none of them answered it.
	silent []netip.AddrPort
}

func (h *upstreamHealth) note(upstreams []netip.AddrPort, answered bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if answered {
		h.everAnswered, h.silent = true, nil
	} else if h.everAnswered {
		h.silent = upstreams
	}
}

func (h *upstreamHealth) suspects() []netip.AddrPort {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.silent
}

// SilentUpstreams returns the upstreams if all of them have stopped answering. It sends a query only if the latest forwarded one got no
// answer, because that may have been the fault of a single domain, or the outage may be over.
func (s *Stub) SilentUpstreams(ctx context.Context) []netip.AddrPort {
	if suspects := s.health.suspects(); suspects != nil {
		s.health.note(suspects, queryInOrder(ctx, suspects, []byte(rootQuery), false, rootTimeout) != nil)
	}
	return s.health.suspects()
}
