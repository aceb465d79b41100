package dnsserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// buildZone returns the zone example.test with the hosts h-0, h-1 and so on, and the name "all" with all their addresses.
func buildZone(t testing.TB, hosts int) *zone.Zone {
	t.Helper()
	cfg := zone.Config{Origin: "example.test", Serial: 1, TTL: 30, NS: []zone.NameServer{{Name: "ns.example.test", Addresses: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}}}
	for i := range hosts {
		addr := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
		cfg.Records = append(cfg.Records, zone.Address(fmt.Sprintf("h-%d.example.test", i), addr), zone.Address("all.example.test", addr))
	}
	z, err := zone.Build(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return z
}

// newStrictServer returns a server that trusts no source. It has cookies, an NSID of the maximum length, and the given rate limit.
func newStrictServer(t testing.TB, limit int) *Server {
	t.Helper()
	s, err := New(Config{
		Addrs: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")}, Logger: slog.New(slog.DiscardHandler), Readers: 1,
		Known: func(netip.Addr) bool { return false }, Cookies: func() [2][16]byte { return [2][16]byte{{1}, {2}} },
		ID: "a-server-with-a-name-that-is-as-long-as-names-of-servers-may-be!", RateLimit: limit,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Set([]*zone.Zone{buildZone(t, 200)}); err != nil {
		t.Fatal(err)
	}
	return s
}

// respondTo returns the answer to one message.
func respondTo(r *responder, msg []byte, from netip.Addr) []byte {
	r.refresh(time.Unix(1_700_000_000, 0))
	answer, _ := r.respond(make([]byte, 0, zone.MaxUDP), msg, false, from)
	return answer
}

// checkAnswer returns an error if answer is malformed, does not match the query msg, or is too large for an untrusted source.
func checkAnswer(msg, answer []byte) error {
	if len(answer) == 0 {
		return nil
	}
	switch {
	case len(answer) > maxAmplification*len(msg):
		return fmt.Errorf("an answer of %d bytes is too large for a query of %d", len(answer), len(msg))
	// The ID and opcode must match the query, QR must be set, and RA must be clear.
	case !bytes.Equal(answer[:2], msg[:2]) || answer[2]&0x80 == 0 || answer[2]&0x78 != msg[2]&0x78 || answer[3]&0x80 != 0:
		return fmt.Errorf("response header % x does not match query header % x", answer[:4], msg[:4])
	case answer[2]&flagTC != 0 && binary.BigEndian.Uint16(answer[6:]) != 0:
		return fmt.Errorf("a truncated answer has records: % x", answer)
	}
	if err := new(dns.Msg).Unpack(answer); err != nil {
		return fmt.Errorf("% x: %w", answer, err)
	}
	return nil
}

// TestNothingAmplifies: no answer to an unknown source is larger than three times the query, whatever is asked.
func TestNothingAmplifies(t *testing.T) {
	r := responder{s: newStrictServer(t, 3)}
	from := netip.MustParseAddr("192.0.2.1")
	rapid.Check(t, func(t *rapid.T) {
		names := []string{
			"all.example.test.", "h-1.example.test.", "example.test.", "nope.example.test.", "test.", ".", "x.",
			"aLL.eXample.test.", "ns.example.test.", "a.b.c.d.e.f.example.test.",
		}
		m := new(dns.Msg)
		m.Id = rapid.Uint16().Draw(t, "id")
		types := []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeANY, dns.TypeNS, dns.TypeSOA, dns.TypeAXFR, dns.TypeIXFR, dns.TypeTXT, dns.TypeNULL, 65280}
		m.Question = []dns.Question{{
			Name:   rapid.SampledFrom(names).Draw(t, "name"),
			Qtype:  rapid.SampledFrom(types).Draw(t, "type"),
			Qclass: rapid.SampledFrom([]uint16{1, 1, 1, 3, 255}).Draw(t, "class"),
		}}
		m.Opcode = rapid.SampledFrom([]int{0, 0, 0, 0, 4, 5, 2}).Draw(t, "opcode")
		if rapid.Bool().Draw(t, "edns") {
			m.SetEdns0(rapid.Uint16().Draw(t, "size"), rapid.Bool().Draw(t, "do"))
			m.IsEdns0().SetVersion(rapid.SampledFrom([]uint8{0, 0, 0, 1, 255}).Draw(t, "version"))
			if rapid.Bool().Draw(t, "nsid") {
				m.IsEdns0().Option = append(m.IsEdns0().Option, &dns.EDNS0_NSID{Code: dns.EDNS0NSID})
			}
			if rapid.Bool().Draw(t, "cookie") {
				m.IsEdns0().Option = append(m.IsEdns0().Option, &dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: "0011223344556677"})
			}
		}
		msg, err := m.Pack()
		if err != nil {
			t.Fatal(err)
		}
		if err := checkAnswer(msg, respondTo(&r, msg, from)); err != nil {
			t.Fatalf("%v\n%v", m, err)
		}
	})
}

// FuzzRespond checks that arbitrary bytes, over UDP or TCP, get either no answer or a valid one.
func FuzzRespond(f *testing.F) {
	for _, name := range []string{"all.example.test.", "nope.example.test.", "."} {
		m := new(dns.Msg).SetQuestion(name, dns.TypeA)
		m.SetEdns0(4096, true)
		m.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_NSID{Code: dns.EDNS0NSID}, &dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: "0011223344556677"}}
		msg, err := m.Pack()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(msg, false)
		f.Add(msg[:len(msg)-1], true)
	}
	s := newStrictServer(f, 0)
	from := netip.MustParseAddr("2001:db8::1")
	f.Fuzz(func(t *testing.T, msg []byte, tcp bool) {
		r := responder{s: s, tcp: tcp}
		answer := respondTo(&r, msg, from)
		if tcp && len(answer) > 0 {
			msg = append(msg[:len(msg):len(msg)], make([]byte, zone.MaxMessage)...) // Padding disables the size check, which is for UDP only.
		}
		if err := checkAnswer(msg, answer); err != nil {
			t.Fatal(err)
		}
	})
}

// TestRespondAllocatesNothing covers the kinds of answer that are produced synchronously.
func TestRespondAllocatesNothing(t *testing.T) {
	r := responder{s: newStrictServer(t, 1_000_000)}
	from := netip.MustParseAddr("192.0.2.1")
	r.refresh(time.Unix(1_700_000_000, 0))
	out := make([]byte, 0, zone.MaxUDP)
	for _, name := range []string{"h-7.example.test.", "nope.example.test.", "all.example.test.", "example.com.", "example.test."} {
		for _, typ := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeANY, dns.TypeAXFR} {
			m := new(dns.Msg).SetQuestion(name, typ)
			m.SetEdns0(1232, false)
			m.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_NSID{Code: dns.EDNS0NSID}, &dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: "0011223344556677"}}
			msg, err := m.Pack()
			if err != nil {
				t.Fatal(err)
			}
			if n := testing.AllocsPerRun(100, func() {
				answer, next := r.respond(out, msg, false, from)
				if len(answer) == 0 || next != stepDone {
					t.Fatal("no answer")
				}
			}); n != 0 {
				t.Errorf("%s %d: %v allocations, want 0", name, typ, n)
			}
		}
	}
}

// Before the zones are set, every query gets SERVFAIL, including zone transfers.
func TestNotReady(t *testing.T) {
	s := newStrictServer(t, 0)
	s.cfg.Special = func(context.Context, netip.AddrPort, []byte, bool, []byte, func([]byte) error) error { return nil }
	s.set.Store(nil)
	r := responder{s: s}
	for _, typ := range []uint16{dns.TypeA, dns.TypeAXFR, dns.TypeIXFR} {
		m := new(dns.Msg).SetQuestion("example.test.", typ)
		m.SetEdns0(1232, false)
		msg, err := m.Pack()
		if err != nil {
			t.Fatal(err)
		}
		got := new(dns.Msg)
		if err := got.Unpack(respondTo(&r, msg, netip.MustParseAddr("192.0.2.1"))); err != nil {
			t.Fatal(err)
		}
		if e, ok := got.IsEdns0().Option[0].(*dns.EDNS0_EDE); got.Rcode != dns.RcodeServerFailure || !ok || e.InfoCode != dns.ExtendedErrorCodeNotReady {
			t.Errorf("want SERVFAIL (Not Ready), got %v", got)
		}
	}
}

// An idle reader must not prevent the zones of its last batch from being garbage collected.
func TestIdleReaderReleasesZones(t *testing.T) {
	r := reader{responder: responder{s: newStrictServer(t, 0)}, batch: newBatch()}
	m := new(dns.Msg).SetQuestion("h-1.example.test.", dns.TypeA)
	for i := range 2 {
		msg, err := m.PackBuffer(r.batch.in[i][:])
		if err != nil {
			t.Fatal(err)
		}
		r.batch.received[i].n = uint32(len(msg))
		r.batch.names[i].Family = unix.AF_INET
	}
	r.batch.count, r.batch.received[1].hdr.Flags = 2, unix.MSG_TRUNC
	zones := weak.Make(r.s.set.Load())
	r.answerBatch(t.Context())
	if r.batch.queued != 2 || r.s.Stats().Positive != 1 {
		t.Errorf("%d answers, want 2 with one of them positive", r.batch.queued)
	}
	r.s.set.Store(nil)
	runtime.GC()
	if zones.Value() != nil {
		t.Error("the old zones were not garbage collected")
	}
	runtime.KeepAlive(&r)
}

// Online signing is rate limited for an unknown source, even over TCP, where its address cannot be spoofed.
func TestSigningIsLimited(t *testing.T) {
	s := newStrictServer(t, 3)
	z, err := zone.Build(zone.Config{Origin: "signed.test", Serial: 1, TTL: 30, Mode: zone.Online, NS: []zone.NameServer{{Name: "ns.other.test"}}})
	if err == nil {
		err = s.Set([]*zone.Zone{z})
	}
	if err != nil {
		t.Fatal(err)
	}
	s.cfg.Online = func(context.Context, *zone.Set, []byte, bool) []byte { return nil }
	m := new(dns.Msg).SetQuestion("signed.test.", dns.TypeSOA)
	m.SetEdns0(1232, true)
	msg, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	from := netip.MustParseAddr("192.0.2.1")
	for _, known := range []bool{false, true} {
		s.cfg.Known = func(netip.Addr) bool { return known }
		r := responder{s: s, tcp: true}
		r.refresh(time.Unix(1_700_000_000, 0))
		signed, failed := 0, 0
		for range 6 {
			answer, next := r.respond(nil, msg, false, from)
			if next == stepOnline {
				signed++
			} else if zone.Rcode(answer[3]&0xf) == zone.ServerFailure {
				failed++
			}
		}
		if want := map[bool]int{false: 3, true: 6}[known]; signed != want || failed != 6-want {
			t.Errorf("known %v: %d signed, %d failed; want %d, %d", known, signed, failed, want, 6-want)
		}
	}
}

// A responder is reused for all queries of a batch. Trust in a known source or a valid cookie must not carry over to the next query.
func TestTrustIsDecidedPerQuery(t *testing.T) {
	const limit = 5
	s := newStrictServer(t, limit)
	known, unknown := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("198.51.100.1")
	s.cfg.Known = func(a netip.Addr) bool { return a == known }
	r := responder{s: s}
	r.refresh(time.Unix(1_700_000_000, 0))
	pack := func(cookie []byte) []byte {
		m := new(dns.Msg).SetQuestion("h-1.example.test.", dns.TypeA).SetEdns0(1232, false)
		m.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: hex.EncodeToString(cookie)}}
		msg, err := m.Pack()
		if err != nil {
			t.Fatal(err)
		}
		return msg
	}
	client := []byte("12345678")
	cookie := r.secrets.appendCookie(nil, client, unknown, r.unixTime)
	for round := range 2 * limit {
		for i, c := range []struct {
			from    netip.Addr
			cookie  []byte
			trusted bool
		}{{known, client, true}, {unknown, client, false}, {unknown, cookie, true}, {known, cookie, true}, {unknown, cookie, true}} {
			msg := pack(c.cookie)
			answer, next := r.respond(nil, msg, false, c.from)
			complete := len(answer) > 12 && answer[7] == 1 // ANCOUNT is 1.
			wantComplete := c.trusted || round < limit
			if next != stepDone || r.trusted != c.trusted || complete != wantComplete {
				t.Errorf("round %d, query %d from %s: trusted %v, complete %v; want %v, %v",
					round, i, c.from, r.trusted, complete, c.trusted, wantComplete)
			}
		}
	}
}

func TestWithOptions(t *testing.T) {
	m := new(dns.Msg).SetQuestion("example.test.", dns.TypeA)
	plain, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	options := appendError(nil, dns.ExtendedErrorCodeProhibited)
	if got := zone.WithOptions(plain, options); !bytes.Equal(got, plain) {
		t.Errorf("without OPT: % x, want the message unchanged", got)
	}
	m.SetEdns0(1232, true)
	msg, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	got := new(dns.Msg)
	if err := got.Unpack(zone.WithOptions(msg, options)); err != nil {
		t.Fatal(err)
	}
	if e, ok := got.IsEdns0().Option[0].(*dns.EDNS0_EDE); !ok || e.InfoCode != dns.ExtendedErrorCodeProhibited {
		t.Errorf("want the extended error Prohibited, got %v", got)
	}
}
