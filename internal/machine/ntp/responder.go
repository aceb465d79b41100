package ntp

import (
	"context"
	"net"
	"time"
)

// localStratum is the usual stratum of a host that serves its own clock, as in chrony's "local stratum 10".
const localStratum = 10

// Responder answers queries with the host's time. The zero value is ready.
type Responder struct {
	// Offset is added to the clock, for tests.
	Offset time.Duration
}

// Serve answers on conn until ctx ends, then closes it and returns nil. It keeps no client state. A response is never longer than its
// request, so it cannot be used for amplification.
func (r *Responder) Serve(ctx context.Context, conn net.PacketConn) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	defer func() { _ = conn.Close() }() // It may be closed already.
	buffer := make([]byte, 1024)
	for {
		n, client, err := conn.ReadFrom(buffer)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		received := r.now()
		if answer, ok := r.answer(buffer[:n], received); ok {
			_, _ = conn.WriteTo(answer, client) // A client that gets no response retries.
		}
	}
}

func (r *Responder) now() time.Time { return time.Now().Add(r.Offset) }

// answer builds the response to a client packet of version 1 to 4 (RFC 5905 section 9.2), with the same version (RFC 4330 section 6).
func (r *Responder) answer(data []byte, received time.Time) ([]byte, bool) {
	p, err := parse(data)
	if err != nil || p.mode != modeClient || p.version < 1 || p.version > version {
		return nil, false
	}
	answer := packet{
		version: p.version, mode: modeServer, stratum: localStratum, poll: p.poll,
		precision: -20, // 2^-20 s: about a microsecond
		// 127.127.1.1 is the reference id of a local clock by custom (ntpd's refclock type 1).
		referenceID: 0x7f7f0101, rootDispersion: 1 << 6, // about 1 ms
		reference: fromTime(received.Truncate(16 * time.Second)),
		origin:    p.transmit, receive: fromTime(received), transmit: fromTime(r.now()),
	}
	return answer.bytes(), true
}
