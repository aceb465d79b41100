package stub

import (
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/agent/dns/dnsclient"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

func packed(t testing.TB, m *dns.Msg) []byte {
	t.Helper()
	octets, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return octets
}

func unpacked(t testing.TB, octets []byte) *dns.Msg {
	t.Helper()
	m := new(dns.Msg)
	if err := m.Unpack(octets); err != nil {
		t.Fatal(err)
	}
	return m
}

// answerWithTXT returns a handler that responds with a TXT record of the given size, and echoes the query's EDNS options.
func answerWithTXT(octets int) func(*dns.Msg) *dns.Msg {
	return func(q *dns.Msg) *dns.Msg {
		r := new(dns.Msg).SetReply(q)
		r.Authoritative = true
		txt := &dns.TXT{Hdr: dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: 60}}
		for n := octets; n > 0; n -= 256 {
			txt.Txt = append(txt.Txt, strings.Repeat("x", min(n-1, 255)))
		}
		r.Answer = []dns.RR{txt}
		if opt := q.IsEdns0(); opt != nil {
			r.Extra = []dns.RR{dns.Copy(opt)}
		}
		return r
	}
}

// withCookie returns a TXT query with the given EDNS buffer size and cookie.
func withCookie(size uint16, cookie string) *dns.Msg {
	q := new(dns.Msg).SetQuestion("db.p.internal.", dns.TypeTXT).SetEdns0(size, false)
	q.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: cookie}}
	return q
}

// When the servers are down, a cached answer is served without the first client's cookie, and truncated to the new client's buffer
// size.
func TestCachedAnswerIsAdaptedToEachClient(t *testing.T) {
	cluster := startFakeServer(t, answerWithTXT(1024))
	s, addr := startStub(t, nil)
	setState(t, s, cluster)
	c := dns.Client{Net: "udp", Timeout: 5 * time.Second}
	r, _, err := c.Exchange(withCookie(4096, "0123456789abcdef"), addr)
	if err != nil || len(r.IsEdns0().Option) != 1 {
		t.Fatalf("got %v, %v; want an answer with the cookie", r, err)
	}
	cluster.stop()
	for _, network := range []string{"udp", "tcp"} {
		c := dns.Client{Net: network, Timeout: 5 * time.Second}
		for _, size := range []uint16{4096, 600} {
			r, _, err := c.Exchange(withCookie(size, "fedcba9876543210"), addr)
			if err != nil {
				t.Fatal(err)
			}
			whole := network == "tcp" || size == 4096
			if r.Truncated == whole || (len(r.Answer) == 1) != whole || !r.Authoritative || r.Rcode != dns.RcodeSuccess {
				t.Errorf("over %s with %d octets: got %v, want a complete answer: %v", network, size, r, whole)
			}
			if opt := r.IsEdns0(); opt == nil || len(opt.Option) != 0 {
				t.Errorf("over %s with %d octets: OPT record %v, want one without options", network, size, opt)
			}
		}
	}
	// A query for DNSSEC signatures does not match the cached answer.
	q := withCookie(4096, "fedcba9876543210")
	q.IsEdns0().SetDo()
	if r, _, err := c.Exchange(q, addr); err != nil || r.Rcode != dns.RcodeServerFailure {
		t.Errorf("got %v, %v; want SERVFAIL", r, err)
	}
}

// An answer above dnsclient.MaxUDP is marked as truncated over UDP, and is complete over TCP.
func TestTooLarge(t *testing.T) {
	upstream := startFakeServer(t, answerWithTXT(dnsclient.MaxUDP+100))
	_, addr := startStub(t, func(c *Config) { c.Upstreams = func() []netip.AddrPort { return []netip.AddrPort{upstream.addr} } })
	for network, whole := range map[string]bool{"udp": false, "tcp": true} {
		c := dns.Client{Net: network, Timeout: 5 * time.Second}
		r, _, err := c.Exchange(new(dns.Msg).SetQuestion("example.com.", dns.TypeTXT).SetEdns0(8192, false), addr)
		if err != nil || r.Truncated == whole || (len(r.Answer) == 1) != whole || !r.Authoritative || r.IsEdns0() == nil {
			t.Errorf("over %s: %v %v", network, r, err)
		}
	}
}

// A query that is rejected because of maxSameQuestion must not mark the servers as down.
func TestTooManyAlikeIsNotDown(t *testing.T) {
	s, _ := startStub(t, nil)
	cluster := startFakeServer(t, answerWith("192.0.2.1"))
	setState(t, s, cluster)
	query := packed(t, new(dns.Msg).SetQuestion("db-1.p.internal.", dns.TypeA))
	key, _ := zone.Key(query)
	s.calls.questions[key[:len(key)-1]] = maxSameQuestion
	if got := summary(unpacked(t, s.forward(t.Context(), query, false))); got != "SERVFAIL" {
		t.Errorf("got %s, want SERVFAIL", got)
	}
	if s.serversDownUntil.Load() != 0 || cluster.asked.Load() != 0 {
		t.Error("the servers count as down, or were asked")
	}
}

// While maxUpstream queries wait for a hung upstream, further external queries fail immediately, but the cluster's names still resolve.
func TestDeadUpstreams(t *testing.T) {
	asked, released := make(chan struct{}, maxUpstream+1), make(chan struct{})
	upstream := startFakeServer(t, func(q *dns.Msg) *dns.Msg {
		asked <- struct{}{}
		<-released
		return answerWith("192.0.2.2")(q)
	})
	cluster := startFakeServer(t, answerWith("192.0.2.1"))
	s, addr := startStub(t, func(c *Config) {
		c.Upstreams = func() []netip.AddrPort { return []netip.AddrPort{upstream.addr} }
		c.UpstreamTimeout = time.Minute
	})
	setState(t, s, cluster)
	release := sync.OnceFunc(func() { close(released) })
	t.Cleanup(release)
	var waiting sync.WaitGroup
	for i := range maxUpstream {
		query := packed(t, new(dns.Msg).SetQuestion(dns.Fqdn(strings.Repeat("a", 1+i%60)+"."+strings.Repeat("b", 1+i/60)), dns.TypeA))
		waiting.Go(func() {
			if got := summary(unpacked(t, s.forward(t.Context(), query, false))); got != "NOERROR 192.0.2.2" {
				t.Errorf("got %s, want the upstream's answer", got)
			}
		})
	}
	for range maxUpstream {
		<-asked
	}
	for name, want := range map[string]string{"example.com": "SERVFAIL", "db-1.p.internal": "NOERROR 192.0.2.1", "zk-2.p.internal": "NOERROR 10.88.0.3"} {
		if got := summary(ask(t, "udp", addr, name, dns.TypeA)); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	release()
	waiting.Wait()
	if got := summary(ask(t, "udp", addr, "example.com", dns.TypeA)); got != "NOERROR 192.0.2.2" || s.upstream.Load() != 0 {
		t.Errorf("got %s with %d queries waiting, want the upstream's answer and none", got, s.upstream.Load())
	}
}

// Caching an answer removes the options of its OPT record, even if that is not the last record, and keeps all records.
func TestWithoutOptions(t *testing.T) {
	q := withCookie(4096, "0123456789abcdef")
	r := answerWith("192.0.2.1")(q)
	r.Ns = []dns.RR{&dns.NS{Hdr: dns.RR_Header{Name: "p.internal.", Rrtype: dns.TypeNS, Class: dns.ClassINET, Ttl: 5}, Ns: "ns.p.internal."}}
	r.Compress = true
	opt, s := q.IsEdns0(), newIdleStub(t)
	r.Extra = []dns.RR{opt, &dns.A{Hdr: dns.RR_Header{Name: "ns.p.internal.", Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IPv4(10, 0, 0, 1).To4()}}
	s.remember("key", packed(t, r))
	got, _ := s.stale.Get("key")
	opt.Option, r.Answer[0].Header().Ttl = nil, min(r.Answer[0].Header().Ttl, staleTTL)
	if got := unpacked(t, got); got.String() != r.String() {
		t.Errorf("%v, want %v", got, r)
	}
}

// A reverse query that the cluster's servers cannot answer goes to the upstream, which is the site's own name server.
func TestUnknownAddressesGoUpstream(t *testing.T) {
	unknown := failWith(dns.RcodeNameError)
	for name, c := range map[string]struct {
		cluster, upstream func(*dns.Msg) *dns.Msg
		want              string
	}{
		"only the site knows it":         {cluster: unknown, upstream: answerWith("192.0.2.2"), want: "NOERROR 192.0.2.2"},
		"the servers are down":           {cluster: silent, upstream: answerWith("192.0.2.2"), want: "NOERROR 192.0.2.2"},
		"the site is down":               {cluster: unknown, upstream: silent, want: "NXDOMAIN"},
		"the silent servers may know it": {cluster: silent, upstream: unknown, want: "SERVFAIL"},
	} {
		upstream := startFakeServer(t, c.upstream)
		s, addr := startStub(t, func(c *Config) { c.Upstreams = func() []netip.AddrPort { return []netip.AddrPort{upstream.addr} } })
		setState(t, s, startFakeServer(t, c.cluster))
		for range 2 {
			if got := summary(ask(t, "udp", addr, "77.0.88.10.IN-ADDR.arpa", dns.TypePTR)); got != c.want {
				t.Errorf("%s: %s, want %s", name, got, c.want)
			}
		}
	}
}
