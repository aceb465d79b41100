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

// upstreamHealth tracks whether the upstreams (the machine's original name servers) answer forwarded queries.
type upstreamHealth struct {
	mu sync.Mutex
	// everAnswered stays false in an isolated network, where a lack of answers is not an outage.
	everAnswered bool
	// silent are the upstreams of the latest query, if none of them answered it.
	silent []netip.AddrPort
}

func (h *upstreamHealth) record(upstreams []netip.AddrPort, answered bool) {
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

// SilentUpstreams returns the upstreams if all of them have stopped answering. If the latest forwarded query got no answer, it first
// confirms that with a probe, because a single domain may have been at fault, or the outage may be over.
func (s *Stub) SilentUpstreams(ctx context.Context) []netip.AddrPort {
	if suspects := s.health.suspects(); suspects != nil {
		s.health.record(suspects, queryInOrder(ctx, suspects, []byte(rootQuery), false, rootTimeout) != nil)
	}
	return s.health.suspects()
}
