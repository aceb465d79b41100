package stub

import (
	"slices"

	"github.com/miekg/dns"
)

const (
	maxCached = 1024
	maxEntry  = 4096
)

// remember caches an answer of the cluster's servers, to be served when none of them is reachable. It shortens the TTL and drops the
// EDNS options, which are specific to a client. It skips truncated, malformed and large answers.
func (s *Stub) remember(key string, answer []byte) {
	m := dns.Msg{Compress: true}
	if len(answer) > maxEntry || m.Unpack(answer) != nil || m.Truncated {
		return
	}
	for _, rr := range slices.Concat(m.Answer, m.Ns, m.Extra) {
		if opt, ok := rr.(*dns.OPT); ok {
			opt.Option = nil
		} else {
			rr.Header().Ttl = min(rr.Header().Ttl, staleTTL)
		}
	}
	if packed, err := m.Pack(); err == nil && len(packed) <= maxEntry {
		s.stale.Add(key, slices.Clone(packed)) // Pack allocates room for the uncompressed message.
	}
}
