package stub

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/miekg/dns"
)

func TestSilentUpstreams(t *testing.T) {
	for name, c := range map[string]struct {
		answered []string
		want     int
	}{
		"it stops answering":    {[]string{"first.example."}, 1},
		"one domain is dead":    {[]string{"first.example.", "."}, 0},
		"it has never answered": {nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			upstream := serve(t, func(q *dns.Msg) *dns.Msg {
				if !slices.Contains(c.answered, q.Question[0].Name) {
					return nil
				}
				return new(dns.Msg).SetReply(q)
			})
			s, addr := start(t, func(c *Config) { c.Upstreams = func() []netip.AddrPort { return []netip.AddrPort{upstream.addr} } })
			set(t, s)
			ask(t, "udp", addr, "first.example.", dns.TypeA)
			ask(t, "udp", addr, "second.example.", dns.TypeA)
			if got := s.SilentUpstreams(t.Context()); len(got) != c.want {
				t.Errorf("got %v, want %d silent upstreams", got, c.want)
			}
		})
	}
}
