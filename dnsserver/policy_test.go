package dnsserver_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// trustNobody is a Config.Known function that treats every source as unknown.
func trustNobody(netip.Addr) bool { return false }

func twoSecrets() [2][16]byte { return [2][16]byte{{1, 2, 3}, {4, 5, 6}} }

// question makes a query with EDNS options.
func question(name string, typ uint16, options ...dns.EDNS0) *dns.Msg {
	m := new(dns.Msg).SetQuestion(dns.Fqdn(name), typ)
	m.RecursionDesired = false
	m.SetEdns0(1232, false)
	m.IsEdns0().Option = options
	return m
}

func cookie(value string) *dns.EDNS0_COOKIE {
	return &dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: value}
}

// queryUDP exchanges one message over UDP.
func queryUDP(t *testing.T, s *dnsserver.Server, m *dns.Msg) *dns.Msg {
	t.Helper()
	conn, err := dns.DialTimeout("udp", s.Addr().String(), 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.UDPSize = 4096
	if err := conn.WriteMsg(m); err != nil {
		t.Fatal(err)
	}
	if err := conn.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
		t.Fatal(err)
	}
	r, err := conn.ReadMsg()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func option[T dns.EDNS0](m *dns.Msg) (found T) {
	if opt := m.IsEdns0(); opt != nil {
		for _, o := range opt.Option {
			if o, ok := o.(T); ok {
				return o
			}
		}
	}
	return found
}

// extendedError returns the extended DNS error code of m, or 65535 if it has none.
func extendedError(m *dns.Msg) uint16 {
	if e := option[*dns.EDNS0_EDE](m); e != nil {
		return e.InfoCode
	}
	return 65535
}

// forgeCookie changes the last hexadecimal digit of a cookie, which is part of its hash.
func forgeCookie(valid string) string {
	if rest, ok := strings.CutSuffix(valid, "0"); ok {
		return rest + "1"
	}
	return valid[:len(valid)-1] + "0"
}

func TestLargeFallbackAnswerIsTruncatedOnlyForUnknownSources(t *testing.T) {
	padded := func(_ context.Context, query []byte, _ bool) []byte {
		return append(zone.Failure(nil, query, zone.ServerFailure), make([]byte, 3*len(query))...)
	}
	for _, known := range []bool{false, true} {
		s := start(t, dnsserver.Config{Known: func(netip.Addr) bool { return known }, Fallback: padded}, zoneWith(t, 1, 1))
		if r := queryUDP(t, s, question("other.test", dns.TypeA)); r.Truncated == known {
			t.Errorf("known = %t: truncated = %t, want %t", known, r.Truncated, !known)
		}
	}
}

// An unknown source gets a large answer only with a valid server cookie or over TCP.
func TestUnknownSource(t *testing.T) {
	s := start(t, dnsserver.Config{Known: trustNobody, Cookies: twoSecrets}, zoneWith(t, 1, 40))
	if r := queryUDP(t, s, question("all.example.test", dns.TypeA)); !r.Truncated || len(r.Answer) != 0 {
		t.Errorf("without a cookie: want an empty truncated answer, got %v", r)
	}
	if r := queryUDP(t, s, question("h-0.example.test", dns.TypeA)); r.Truncated || len(r.Answer) != 1 {
		t.Errorf("a small answer: want one record, got %v", r)
	}
	r := queryUDP(t, s, question("all.example.test", dns.TypeA, cookie("0011223344556677")))
	given := option[*dns.EDNS0_COOKIE](r)
	if !r.Truncated || given == nil || len(given.Cookie) != 48 || !strings.HasPrefix(given.Cookie, "0011223344556677") {
		t.Fatalf("with a new cookie: want a truncated answer with a server cookie, got %v", r)
	}
	r = queryUDP(t, s, question("all.example.test", dns.TypeA, cookie(given.Cookie)))
	if r.Truncated || len(r.Answer) != 40 || option[*dns.EDNS0_COOKIE](r).Cookie != given.Cookie {
		t.Errorf("with the server's cookie: want 40 records and the same cookie, got %v", r)
	}
	r = queryUDP(t, s, question("all.example.test", dns.TypeA, cookie(forgeCookie(given.Cookie))))
	if again := option[*dns.EDNS0_COOKIE](r); !r.Truncated || again == nil || again.Cookie == forgeCookie(given.Cookie) {
		t.Errorf("with a forged cookie: want a truncated answer with another cookie, got %v", r)
	}
	tcp := dns.Client{Net: "tcp", Timeout: 5 * time.Second}
	if r, _, err := tcp.Exchange(question("all.example.test", dns.TypeA), s.Addr().String()); err != nil || len(r.Answer) != 40 {
		t.Errorf("over tcp: want 40 records, got %v %v", r, err)
	}
	if got := s.Stats(); got.Cookies != 1 || got.TCP != 1 || got.Truncated != 3 {
		t.Errorf("stats = %+v, want Cookies 1, TCP 1, Truncated 3", got)
	}
}

func TestKnownSourceIsNotLimited(t *testing.T) {
	s := start(t, dnsserver.Config{Known: func(a netip.Addr) bool { return a == netip.MustParseAddr("127.0.0.1") }, RateLimit: 1}, zoneWith(t, 1, 40))
	for range 5 {
		if r := queryUDP(t, s, question("all.example.test", dns.TypeA)); len(r.Answer) != 40 {
			t.Fatalf("want 40 records, got %v", r)
		}
	}
}

// TestCookieOnly: a query without a question asks for a cookie (RFC 7873 section 5.4).
func TestCookieOnly(t *testing.T) {
	withCookies := start(t, dnsserver.Config{Cookies: twoSecrets}, zoneWith(t, 1, 1))
	noCookies := start(t, dnsserver.Config{}, zoneWith(t, 1, 1))
	bare := question("x.", dns.TypeA, cookie("0011223344556677"))
	bare.Question = nil
	r := queryUDP(t, withCookies, bare)
	given := option[*dns.EDNS0_COOKIE](r)
	if r.Rcode != dns.RcodeSuccess || given == nil || len(given.Cookie) != 48 {
		t.Fatalf("client cookie only: want NOERROR with a server cookie, got %v", r)
	}
	bare.IsEdns0().Option = []dns.EDNS0{cookie(given.Cookie)}
	if r := queryUDP(t, withCookies, bare); r.Rcode != dns.RcodeSuccess {
		t.Errorf("valid cookie: want NOERROR, got %v", r)
	}
	bare.IsEdns0().Option = []dns.EDNS0{cookie(forgeCookie(given.Cookie))}
	if r := queryUDP(t, withCookies, bare); r.Rcode != dns.RcodeBadCookie || option[*dns.EDNS0_COOKIE](r) == nil {
		t.Errorf("forged cookie: want BADCOOKIE with a cookie, got %v", r)
	}
	if r := queryUDP(t, noCookies, bare); r.Rcode != dns.RcodeFormatError {
		t.Errorf("cookies disabled: want FORMERR, got %v", r)
	}
	r = queryUDP(t, noCookies, question("h-0.example.test", dns.TypeA, cookie("0011223344556677")))
	if len(r.Answer) != 1 || option[*dns.EDNS0_COOKIE](r) != nil {
		t.Errorf("cookies disabled: want one record and no cookie, got %v", r)
	}
}

func TestExtendedErrors(t *testing.T) {
	s := start(t, dnsserver.Config{}, zoneWith(t, 1, 1))
	if r := queryUDP(t, s, question("example.com", dns.TypeA)); r.Rcode != dns.RcodeRefused ||
		extendedError(r) != dns.ExtendedErrorCodeNotAuthoritative {
		t.Errorf("want REFUSED (Not Authoritative), got %v", r)
	}
	if r := queryUDP(t, s, question("example.test", dns.TypeAXFR)); r.Rcode != dns.RcodeRefused || extendedError(r) != dns.ExtendedErrorCodeProhibited {
		t.Errorf("want REFUSED (Prohibited), got %v", r)
	}
	chaos := question("version.bind", dns.TypeTXT)
	chaos.Question[0].Qclass = dns.ClassCHAOS
	if r := queryUDP(t, s, chaos); r.Rcode != dns.RcodeRefused {
		t.Errorf("want REFUSED, got %v", r)
	}
	if r := queryUDP(t, s, new(dns.Msg).SetQuestion("example.com.", dns.TypeA)); r.Rcode != dns.RcodeRefused || r.IsEdns0() != nil {
		t.Errorf("want REFUSED without EDNS, got %v", r)
	}
	early := startEmpty(t, dnsserver.Config{})
	if r := queryUDP(t, early, question("h-0.example.test", dns.TypeA)); r.Rcode != dns.RcodeServerFailure ||
		extendedError(r) != dns.ExtendedErrorCodeNotReady {
		t.Errorf("want SERVFAIL (Not Ready), got %v", r)
	}
}

func TestServerID(t *testing.T) {
	s := start(t, dnsserver.Config{ID: "server-1"}, zoneWith(t, 1, 1))
	nsid := &dns.EDNS0_NSID{Code: dns.EDNS0NSID}
	if r := queryUDP(t, s, question("h-0.example.test", dns.TypeA, nsid)); option[*dns.EDNS0_NSID](r).Nsid != "7365727665722d31" {
		t.Errorf("want the NSID server-1, got %v", r)
	}
	if r := queryUDP(t, s, question("h-0.example.test", dns.TypeA)); option[*dns.EDNS0_NSID](r) != nil {
		t.Errorf("want no NSID unless it is requested, got %v", r)
	}
}

// Above the rate limit, answers are alternately truncated and dropped. A client that supports cookies gets BADCOOKIE instead of
// truncation, and a client that sends a valid server cookie is not limited.
func TestRateLimit(t *testing.T) {
	s := start(t, dnsserver.Config{Known: trustNobody, Cookies: twoSecrets, RateLimit: 1}, zoneWith(t, 1, 1))
	conn, err := dns.DialTimeout("udp", s.Addr().String(), 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// flood sends 40 queries and returns the answers that arrive. A final query with a valid cookie, which is never dropped, marks the
	// end.
	flood := func(options ...dns.EDNS0) (answers []*dns.Msg) {
		const n = 40
		for id := range uint16(n) {
			m := question("h-0.example.test", dns.TypeA, options...)
			m.Id = id
			if err := conn.WriteMsg(m); err != nil {
				t.Fatal(err)
			}
		}
		last := question("h-0.example.test", dns.TypeA, cookie(fetchCookie(t, s)))
		last.Id = n
		if err := conn.WriteMsg(last); err != nil {
			t.Fatal(err)
		}
		if err := conn.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
			t.Fatal(err)
		}
		for {
			r, err := conn.ReadMsg()
			if err != nil {
				t.Fatal(err)
			}
			if r.Id == n {
				return answers
			}
			answers = append(answers, r)
		}
	}
	count := func(answers []*dns.Msg, is func(*dns.Msg) bool) (n int) {
		for _, r := range answers {
			if is(r) {
				n++
			}
		}
		return n
	}
	// The expected counts are ranges, because the limit resets if a new second begins during the flood.
	answers := flood()
	full := count(answers, func(r *dns.Msg) bool { return len(r.Answer) == 1 })
	cut := count(answers, func(r *dns.Msg) bool { return r.Truncated && len(r.Answer) == 0 })
	if full < 1 || full > 4 || cut < 14 || cut > 20 || full+cut != len(answers) {
		t.Errorf("%d answers in full and %d truncated, of %d; want 1 to 4, 14 to 20, and no others", full, cut, len(answers))
	}
	answers = flood(cookie("0011223344556677"))
	badCookies := count(answers, func(r *dns.Msg) bool { return r.Rcode == dns.RcodeBadCookie && option[*dns.EDNS0_COOKIE](r) != nil })
	if badCookies < 14 {
		t.Errorf("%d of %d answers say BADCOOKIE, want at least 14", badCookies, len(answers))
	}
	if answers = flood(cookie(fetchCookie(t, s))); count(answers, func(r *dns.Msg) bool { return len(r.Answer) == 1 }) != 40 {
		t.Errorf("with a cookie: %d answers, want 40 complete ones", len(answers))
	}
	if got := s.Stats(); got.Limited < 30 || got.Slipped < 30 || got.Cookies < 40 {
		t.Errorf("stats = %+v, want at least 30 Limited, 30 Slipped and 40 Cookies", got)
	}
}

// fetchCookie obtains a valid server cookie over TCP.
func fetchCookie(t *testing.T, s *dnsserver.Server) string {
	t.Helper()
	tcp := dns.Client{Net: "tcp", Timeout: 5 * time.Second}
	r, _, err := tcp.Exchange(question("h-0.example.test", dns.TypeA, cookie("8899aabbccddeeff")), s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return option[*dns.EDNS0_COOKIE](r).Cookie
}

// The Config.Special callback can send any number of messages over TCP, but only one message of limited size over UDP.
func TestSpecial(t *testing.T) {
	tooLarge := make(chan error, 1)
	special := func(_ context.Context, from netip.AddrPort, query []byte, tcp bool, options []byte, send func([]byte) error) error {
		if !from.Addr().IsLoopback() {
			t.Errorf("from = %s, want a loopback address", from)
		}
		m := new(dns.Msg)
		if err := m.Unpack(query); err != nil {
			return err
		}
		if len(options) == 0 {
			t.Error("no options for the answer")
		}
		small, err := new(dns.Msg).SetReply(m).Pack()
		if err != nil {
			return err
		}
		if !tcp {
			tooLarge <- send(make([]byte, 1233))
			return send(small)
		}
		if m.Question[0].Name == "fail.test." {
			return errors.New("no")
		}
		return errors.Join(send(small), send(small), send(small))
	}
	s := start(t, dnsserver.Config{Special: special, Cookies: twoSecrets}, zoneWith(t, 1, 1))
	ours := cookie("0011223344556677")
	if r := queryUDP(t, s, question("example.test", dns.TypeIXFR, ours)); r.Rcode != dns.RcodeSuccess {
		t.Errorf("IXFR: want NOERROR, got %v", r)
	}
	if err := <-tooLarge; !errors.Is(err, dnsserver.ErrTooLarge) {
		t.Errorf("1233 octets over udp: %v, want ErrTooLarge", err)
	}
	notify := question("example.test", dns.TypeSOA, ours)
	notify.Opcode = dns.OpcodeNotify
	if r := queryUDP(t, s, notify); r.Rcode != dns.RcodeSuccess || r.Opcode != dns.OpcodeNotify {
		t.Errorf("want a NOTIFY response with NOERROR, got %v", r)
	}
	<-tooLarge
	// Over TCP, the first transfer sends three messages. The second fails, which closes the connection.
	conn, err := dns.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, name := range []string{"example.test", "fail.test"} {
		if err := conn.WriteMsg(question(name, dns.TypeAXFR)); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		if _, err := conn.ReadMsg(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := conn.ReadMsg(); err == nil {
		t.Error("an error does not end the connection")
	}
	plain := start(t, dnsserver.Config{}, zoneWith(t, 1, 1))
	if r := queryUDP(t, plain, notify); r.Rcode != dns.RcodeNotImplemented {
		t.Errorf("NOTIFY without the callback: want NOTIMP, got %v", r)
	}
}

// Queries beyond MaxFallback are dropped. Blocked Fallback calls do not delay other queries, and are canceled when the server stops.
func TestMaxFallback(t *testing.T) {
	waiting := make(chan struct{}, 3)
	s := start(t, dnsserver.Config{Readers: 1, MaxFallback: 2, Fallback: func(ctx context.Context, _ []byte, _ bool) []byte {
		waiting <- struct{}{}
		<-ctx.Done()
		return nil
	}}, zoneWith(t, 1, 1))
	conn, err := net.Dial("udp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	q, err := question("example.com", dns.TypeA).Pack()
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		if _, err := conn.Write(q); err != nil {
			t.Fatal(err)
		}
	}
	<-waiting
	<-waiting
	if r := queryUDP(t, s, question("h-0.example.test", dns.TypeA)); len(r.Answer) != 1 {
		t.Errorf("want one record, got %v", r)
	}
	if got := s.Stats(); len(waiting) != 0 || got.Overflowed != 3 || got.Deferred != 5 {
		t.Errorf("%d extra Fallback calls, stats %+v; want none, Overflowed 3 and Deferred 5", len(waiting), got)
	}
}
