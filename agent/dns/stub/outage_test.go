package stub

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/miekg/dns"
)

// An upstream is reported as silent only if it has answered before, failed the latest query, and also fails a probe for the root zone.
func TestSilentUpstreams(t *testing.T) {
	for name, c := range map[string]struct {
		answered []string // The names for which the upstream responds.
		want     int
	}{
		"it stops answering":    {answered: []string{"first.example."}, want: 1},
		"one domain is dead":    {answered: []string{"first.example.", "."}, want: 0}, // The probe for "." succeeds.
		"it has never answered": {answered: nil, want: 0},                             // That is normal in an isolated network.
	} {
		t.Run(name, func(t *testing.T) {
			upstream := startFakeServer(t, func(q *dns.Msg) *dns.Msg {
				if !slices.Contains(c.answered, q.Question[0].Name) {
					return nil
				}
				return new(dns.Msg).SetReply(q)
			})
			s, addr := startStub(t, func(c *Config) { c.Upstreams = func() []netip.AddrPort { return []netip.AddrPort{upstream.addr} } })
			setState(t, s)
			ask(t, "udp", addr, "first.example.", dns.TypeA)
			ask(t, "udp", addr, "second.example.", dns.TypeA)
			if got := s.SilentUpstreams(t.Context()); len(got) != c.want {
				t.Errorf("got %v, want %d silent upstreams", got, c.want)
			}
		})
	}
}
