package dnsserver

import (
	"bytes"
	"net"
	"net/netip"
	"testing"
	"time"
)

// openUDP opens a UDP socket on an address, and returns it with its descriptor.
func openUDP(t *testing.T, network, address string) (*net.UDPConn, uintptr) {
	t.Helper()
	conn, err := net.ListenPacket(network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	raw, err := conn.(*net.UDPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var descriptor uintptr
	if err := raw.Control(func(fd uintptr) { descriptor = fd }); err != nil {
		t.Fatal(err)
	}
	return conn.(*net.UDPConn), descriptor
}

// TestBatch checks that a batch reads each message with its source address and sends each answer to that source. An answer that cannot
// be sent must not block the rest.
func TestBatch(t *testing.T) {
	for _, c := range []struct{ name, network, address, from string }{
		{"IPv4", "udp4", "127.0.0.1:0", "127.0.0.1"},
		{"IPv6", "udp6", "[::1]:0", "::1"},
		{"IPv4 on a dual-stack socket", "udp", "[::]:0", "127.0.0.1"},
	} {
		server, fd := openUDP(t, c.network, c.address)
		client, _ := openUDP(t, "udp", net.JoinHostPort(c.from, "0"))
		to := netip.AddrPortFrom(netip.MustParseAddr(c.from), server.LocalAddr().(*net.UDPAddr).AddrPort().Port())
		sent := [][]byte{[]byte("one"), []byte("two"), bytes.Repeat([]byte("x"), maxQuery+1), {}, []byte("three")}
		for _, msg := range sent {
			if _, err := client.WriteToUDPAddrPort(msg, to); err != nil {
				t.Fatal(err)
			}
		}
		b := newBatch()
		if !b.read(fd) || b.count != len(sent) {
			t.Fatalf("%s: %d messages, want %d", c.name, b.count, len(sent))
		}
		for i, want := range sent {
			msg, _, cut := b.query(i)
			if cut != (len(want) > maxQuery) || !bytes.Equal(msg, want[:min(len(want), maxQuery)]) {
				t.Errorf("%s: message %d: %q, truncated %v; sent %q", c.name, i, msg, cut, want)
			}
			if from := sourceOf(b.peer(i)); from.Addr() != to.Addr() || from.Port() != client.LocalAddr().(*net.UDPAddr).AddrPort().Port() {
				t.Errorf("%s: message %d from %s, want %s", c.name, i, from, client.LocalAddr())
			}
		}
		// Answer three messages. The answer to "two" cannot be sent, because its port is 0.
		b.names[1].Port = 0
		for _, i := range []int{0, 1, 4} {
			msg, _, _ := b.query(i)
			b.queueAnswer(i, append(append(b.answerBuffer(), "re: "...), msg...))
		}
		if done := b.write(fd); !done || b.unsent != 1 {
			t.Errorf("%s: write = %v with %d unsent, want true with 1", c.name, done, b.unsent)
		}
		buf := make([]byte, 100)
		for _, want := range []string{"re: one", "re: three"} {
			n, _, err := client.ReadFromUDPAddrPort(buf)
			if err != nil || string(buf[:n]) != want {
				t.Errorf("%s: %q, %v; want %q", c.name, buf[:n], err, want)
			}
		}
		if b.read(fd) {
			t.Errorf("%s: does not wait for an empty socket", c.name)
		}
	}
}

// TestFullBatch checks that the output buffer has room for batchSize answers of the maximum size.
func TestFullBatch(t *testing.T) {
	b := newBatch()
	for i := range batchSize {
		b.queueAnswer(i, append(b.answerBuffer(), make([]byte, cap(b.answerBuffer()))...))
	}
	if b.queued != batchSize || b.used != len(b.out) {
		t.Errorf("%d answers, %d bytes; want %d, %d", b.queued, b.used, batchSize, len(b.out))
	}
}

func TestClearInterfaceIndex(t *testing.T) {
	// Malformed control messages must stay unchanged.
	for _, control := range [][]byte{nil, make([]byte, 15), make([]byte, 16), append([]byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0}, 1, 2, 3), {17, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0, 1}} {
		before := bytes.Clone(control)
		clearInterfaceIndex(control)
		if !bytes.Equal(control, before) {
			t.Errorf("% x became % x", before, control)
		}
	}
	// A valid IP_PKTINFO message with interface index 7 and address 127.0.0.9.
	info := append([]byte{28, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0}, 7, 0, 0, 0, 127, 0, 0, 9, 127, 0, 0, 9)
	if clearInterfaceIndex(info); info[16] != 0 || info[20] != 127 {
		t.Errorf("got % x, want the index cleared and the address unchanged", info)
	}
}
