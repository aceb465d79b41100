package dnsserver_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

func dialTCP(t *testing.T, s *dnsserver.Server) *net.TCPConn {
	t.Helper()
	conn, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return conn.(*net.TCPConn)
}

// framed packs m with the two-byte length prefix of DNS over TCP.
func framed(t *testing.T, m *dns.Msg) []byte {
	t.Helper()
	msg, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(msg))), msg...)
}

// A client that uses EDNS over TCP receives the idle timeout in a keepalive option (RFC 7828).
func TestKeepalive(t *testing.T) {
	s := start(t, dnsserver.Config{IdleTimeout: 7300 * time.Millisecond}, zoneWith(t, 1, 1))
	c := dns.Conn{Conn: dialTCP(t, s)}
	if err := c.WriteMsg(question("h-0.example.test", dns.TypeA)); err != nil {
		t.Fatal(err)
	}
	r, err := c.ReadMsg()
	if err != nil {
		t.Fatal(err)
	}
	if k := option[*dns.EDNS0_TCP_KEEPALIVE](r); k == nil || k.Timeout != 73 {
		t.Errorf("want a keepalive of 73 tenths of a second, got %v", r)
	}
	if r := queryUDP(t, s, question("h-0.example.test", dns.TypeA)); option[*dns.EDNS0_TCP_KEEPALIVE](r) != nil {
		t.Errorf("over udp: want no keepalive, got %v", r)
	}
}

// Pipelined answers arrive complete and in order, even if they far exceed the server's write buffer and the queries arrive in
// fragments.
func TestPipelinedLarge(t *testing.T) {
	s := start(t, dnsserver.Config{}, zoneWith(t, 1, 250))
	conn := dialTCP(t, s)
	var all []byte
	const n = 200
	for id := range uint16(n) {
		m := question("all.example.test", dns.TypeA)
		m.Id = id
		all = append(all, framed(t, m)...)
	}
	go func() {
		for i := 0; i < len(all); i += 333 {
			if _, err := conn.Write(all[i:min(i+333, len(all))]); err != nil {
				return
			}
		}
	}()
	c := dns.Conn{Conn: conn}
	for id := range uint16(n) {
		r, err := c.ReadMsg()
		if err != nil || r.Id != id || len(r.Answer) != 250 {
			t.Fatalf("query %d: want its ID and 250 records, got %v %v", id, r, err)
		}
	}
}

// A client that sends queries but never reads is disconnected, and does not block other clients.
func TestSlowReader(t *testing.T) {
	s := start(t, dnsserver.Config{IdleTimeout: 300 * time.Millisecond}, zoneWith(t, 1, 250))
	conn := dialTCP(t, s)
	if err := conn.SetReadBuffer(4096); err != nil {
		t.Fatal(err)
	}
	query := bytes.Repeat(framed(t, question("all.example.test", dns.TypeA)), 100)
	var err error
	for err == nil {
		_, err = conn.Write(query) // Ends when the server has closed its side.
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open")
	}
	if r := exchange(t, "tcp", s.Addr().String(), "h-0.example.test", dns.TypeA); len(r.Answer) != 1 {
		t.Errorf("want one record, got %v", r)
	}
}

// Queries that the client sent before closing its write side are still answered.
func TestHalfClose(t *testing.T) {
	s := start(t, dnsserver.Config{}, zoneWith(t, 1, 1))
	conn := dialTCP(t, s)
	query := framed(t, question("h-0.example.test", dns.TypeA))
	if _, err := conn.Write(append(bytes.Repeat(query, 3), 0)); err != nil {
		t.Fatal(err)
	}
	if err := conn.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	var n int
	for len(all) > 2 {
		n++
		all = all[2+int(binary.BigEndian.Uint16(all)):]
	}
	if n != 3 {
		t.Errorf("%d answers, want 3", n)
	}
}

// An untrusted network may use a quarter of MaxConns, and a known (trusted) source may use all of them.
func TestConnectionsOfOneSource(t *testing.T) {
	s := start(t, dnsserver.Config{MaxConns: 12, Known: trustNobody}, zoneWith(t, 1, 1))
	query := framed(t, question("h-0.example.test", dns.TypeA))
	answered := func(conn net.Conn) bool {
		if _, err := conn.Write(query); err != nil {
			return false
		}
		var size [2]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return false
		}
		_, err := io.ReadFull(conn, make([]byte, binary.BigEndian.Uint16(size[:])))
		return err == nil
	}
	for i := range 5 {
		if got := answered(dialTCP(t, s)); got != (i < 3) {
			t.Errorf("connection %d: answered %v, want %v", i, got, i < 3)
		}
	}
	other, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, 1)}}).Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if !answered(other) {
		t.Error("another source is not answered")
	}
	if got := s.Stats(); got.Connections != 4 || got.Rejected != 2 {
		t.Errorf("stats = %+v, want Connections 4 and Rejected 2", got)
	}
	known := start(t, dnsserver.Config{MaxConns: 12}, zoneWith(t, 1, 1))
	for i := range 12 {
		if !answered(dialTCP(t, known)) {
			t.Errorf("connection %d of a known source was not answered", i)
		}
	}
}

// The server adds its EDNS options to the answers of the Config.Online callback, and truncates answers that are too large for UDP.
func TestOnline(t *testing.T) {
	cfg := zone.Config{Origin: "signed.test", Serial: 1, TTL: 30, Mode: zone.Online, NS: []zone.NameServer{{Name: "ns.other.test"}}}
	z, err := zone.Build(cfg)
	if err != nil {
		t.Fatal(err)
	}
	online := func(_ context.Context, _ *zone.Set, query []byte, _ bool) []byte {
		m := new(dns.Msg)
		if m.Unpack(query) != nil {
			return nil
		}
		r := new(dns.Msg).SetReply(m)
		texts := 1
		if m.Question[0].Name == "large.signed.test." {
			texts = 20
		}
		for range texts {
			header := dns.RR_Header{Name: m.Question[0].Name, Rrtype: dns.TypeTXT, Class: dns.ClassINET}
			r.Answer = append(r.Answer, &dns.TXT{Hdr: header, Txt: []string{"some text that takes room"}})
		}
		r.SetEdns0(1232, true)
		out, err := r.Pack()
		if err != nil {
			t.Error(err)
		}
		return out
	}
	s := start(t, dnsserver.Config{Known: trustNobody, Cookies: twoSecrets, Online: online, ID: "me"}, z)
	signed := func(name string, options ...dns.EDNS0) *dns.Msg {
		m := question(name, dns.TypeTXT, options...)
		m.IsEdns0().SetDo()
		return m
	}
	nsid := &dns.EDNS0_NSID{Code: dns.EDNS0NSID}
	r := queryUDP(t, s, signed("small.signed.test", nsid, cookie("0011223344556677")))
	if len(r.Answer) != 1 || option[*dns.EDNS0_NSID](r) == nil || option[*dns.EDNS0_COOKIE](r) == nil {
		t.Errorf("want one record, an NSID and a cookie, got %v", r)
	}
	if r := queryUDP(t, s, signed("large.signed.test")); !r.Truncated || len(r.Answer) != 0 || r.IsEdns0() == nil {
		t.Errorf("want an empty truncated answer with EDNS, got %v", r)
	}
	tcp := dns.Client{Net: "tcp", Timeout: 5 * time.Second}
	r, _, err = tcp.Exchange(signed("large.signed.test"), s.Addr().String())
	if err != nil || len(r.Answer) != 20 || option[*dns.EDNS0_TCP_KEEPALIVE](r) == nil {
		t.Errorf("over tcp: want 20 records and a keepalive, got %v %v", r, err)
	}
	noCallback := start(t, dnsserver.Config{}, z)
	if r := queryUDP(t, noCallback, signed("small.signed.test")); r.Rcode != dns.RcodeServerFailure {
		t.Errorf("without the callback: want SERVFAIL, got %v", r)
	}
}

// TestManyReaders: the kernel spreads clients over the sockets of one address, and each answers.
func TestManyReaders(t *testing.T) {
	for _, at := range []string{"127.0.0.1:0", "0.0.0.0:0", "[::1]:0"} {
		s := start(t, dnsserver.Config{Addrs: []netip.AddrPort{netip.MustParseAddrPort(at)}, Readers: 4}, zoneWith(t, 1, 1))
		to := s.Addr()
		if to.Addr().IsUnspecified() {
			to = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), to.Port())
		}
		for range 32 {
			if r := exchange(t, "udp", to.String(), "h-0.example.test", dns.TypeA); len(r.Answer) != 1 {
				t.Fatalf("%s: want one record, got %v", at, r)
			}
		}
		if got := s.Stats(); got.Queries != 32 || got.Positive != 32 {
			t.Errorf("%s: stats = %+v, want 32 queries, all positive", at, got)
		}
	}
}
