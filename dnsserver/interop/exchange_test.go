//go:build machine

package interop

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

const (
	// responseTimeout limits one exchange with a server. A failed exchange is tried up to maxAttempts times.
	responseTimeout = 5 * time.Second
	maxAttempts     = 3
	// workers is the number of concurrent exchanges with one server.
	workers = 12
)

// outcome is a server's reaction to a probe, a test query that may be malformed.
type outcome struct {
	// answer is nil if the server did not respond.
	answer []byte
	// closed is true if the server closed the TCP connection before it answered the sentinel query.
	closed bool
	err    error
}

// server is a DNS server under comparison.
type server struct {
	name string
	addr netip.AddrPort
	// grace is how long to wait for a probe's answer after the sentinel's answer has arrived. Over UDP, our server sends slow answers
	// out of order.
	grace time.Duration
}

// askAll sends all probes to a server, over UDP or TCP, and returns the outcomes in the probes' order.
func askAll(t *testing.T, s server, probes []probe, tcp bool) []outcome {
	t.Helper()
	ask := askUDP
	if tcp {
		ask = askTCP
	}
	outcomes := make([]outcome, len(probes))
	next := make(chan int)
	var group sync.WaitGroup
	for range workers {
		group.Go(func() {
			for i := range next {
				for range maxAttempts {
					if outcomes[i] = ask(s, probes[i].msg); outcomes[i].err == nil {
						break
					}
				}
			}
		})
	}
	for i := range probes {
		next <- i
	}
	close(next)
	group.Wait()
	for i, o := range outcomes {
		if o.err != nil {
			t.Fatalf("%s over %s: %v", probes[i], network(tcp), o.err)
		}
	}
	return outcomes
}

func network(tcp bool) string {
	if tcp {
		return "TCP"
	}
	return "UDP"
}

// sentinelQuery returns a valid query to send after the probe msg, and its ID. Servers answer in order, so a server that answers only the
// sentinel has ignored the probe. This avoids waiting for a timeout.
func sentinelQuery(msg []byte) ([]byte, uint16) {
	id := uint16(0x5aa5)
	if len(msg) >= 2 {
		id ^= binary.BigEndian.Uint16(msg)
	}
	m := new(dns.Msg)
	m.SetQuestion(plainOrigin, dns.TypeSOA)
	m.Id = id
	wire, err := m.Pack()
	if err != nil {
		panic(err) // It is the same message every time.
	}
	return wire, id
}

func askUDP(s server, msg []byte) (o outcome) {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(s.addr))
	if err != nil {
		return outcome{err: err}
	}
	defer func() { _ = conn.Close() }()
	sentinel, id := sentinelQuery(msg)
	for _, m := range [][]byte{msg, sentinel} {
		if _, err := conn.Write(m); err != nil {
			return outcome{err: err}
		}
	}
	deadline, sentinelAnswered := time.Now().Add(responseTimeout), false
	buf := make([]byte, dns.MaxMsgSize)
	for {
		if err := conn.SetReadDeadline(deadline); err != nil {
			return outcome{err: err}
		}
		n, err := conn.Read(buf)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded) && sentinelAnswered:
			return o
		case err != nil:
			return outcome{err: err}
		case n >= 2 && binary.BigEndian.Uint16(buf) == id:
			if o.answer != nil {
				return o
			}
			sentinelAnswered, deadline = true, time.Now().Add(s.grace)
		default:
			if o.answer = append([]byte(nil), buf[:n]...); sentinelAnswered {
				return o
			}
		}
	}
}

func askTCP(s server, msg []byte) (o outcome) {
	conn, err := net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(s.addr))
	if err != nil {
		return outcome{err: err}
	}
	defer func() { _ = conn.Close() }()
	sentinel, id := sentinelQuery(msg)
	var stream []byte
	for _, m := range [][]byte{msg, sentinel} {
		stream = append(binary.BigEndian.AppendUint16(stream, uint16(len(m))), m...)
	}
	if _, err := conn.Write(stream); err != nil {
		return outcome{err: err}
	}
	if err := conn.SetReadDeadline(time.Now().Add(responseTimeout)); err != nil {
		return outcome{err: err}
	}
	for {
		var size [2]byte
		_, err := io.ReadFull(conn, size[:])
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return outcome{err: err}
		case err != nil: // EOF, or a reset if the server closed with unread data.
			o.closed = true
			return o
		}
		m := make([]byte, binary.BigEndian.Uint16(size[:]))
		if _, err := io.ReadFull(conn, m); err != nil {
			return outcome{err: err}
		}
		if len(m) >= 2 && binary.BigEndian.Uint16(m) == id {
			return o
		}
		if o.answer == nil { // Keep only the first message of a zone transfer.
			o.answer = m
		}
	}
}
