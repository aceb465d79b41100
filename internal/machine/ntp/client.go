package ntp

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"
)

// Answer is one sample of a server's clock.
type Answer struct {
	// Offset is how far the server's clock is ahead of ours; its error is at most half of RTT.
	Offset time.Duration
	// RTT is the round-trip time, excluding the server's processing time.
	RTT time.Duration
	// Stratum is the server's distance from a reference clock, 1 to 15.
	Stratum int
}

var (
	// ErrRefused means that the server sent a kiss-o'-death that tells the client to ask less often, or not at all (RFC 5905 section 7.4).
	ErrRefused = errors.New("server refuses")
	// ErrNotSynchronised means that the server does not know the time itself.
	ErrNotSynchronised = errors.New("server is not synchronised")
)

// timeout limits a query whose context has no deadline.
const timeout = 5 * time.Second

// Query takes one sample from a server, given as HOST or HOST:PORT. It ignores unrelated packets and waits until ctx ends, or for 5 s if
// ctx has no deadline. It fails if the server is not synchronised or refuses.
func Query(ctx context.Context, server string) (Answer, error) {
	if _, _, err := net.SplitHostPort(server); err != nil {
		server = net.JoinHostPort(server, strconv.Itoa(Port))
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	answer, err := query(ctx, server)
	if err != nil {
		return Answer{}, fmt.Errorf("cannot get time from %s: %w", server, err)
	}
	return answer, nil
}

func query(ctx context.Context, server string) (Answer, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "udp", server)
	if err != nil {
		return Answer{}, err
	}
	defer func() { _ = conn.Close() }() // nothing is buffered
	// When ctx ends, a deadline in the past interrupts the read.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	// The server only echoes the transmit timestamp. A random one hides our clock and cannot be guessed (compare RFC 9109).
	var nonce [8]byte
	_, _ = rand.Read(nonce[:]) // It never fails.
	request := packet{version: version, mode: modeClient, transmit: timestamp(binary.BigEndian.Uint64(nonce[:]))}
	sent := time.Now()
	if _, err := conn.Write(request.bytes()); err != nil {
		return Answer{}, err
	}
	buffer := make([]byte, 1024)
	for {
		n, err := conn.Read(buffer)
		if err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				err = errors.Join(errors.New("no answer"), ctx.Err())
			}
			return Answer{}, err
		}
		elapsed := time.Since(sent)
		p, err := parse(buffer[:n])
		if err != nil || p.mode != modeServer || p.origin != request.transmit {
			continue // not the response to this request
		}
		return evaluate(p, sent, elapsed)
	}
}

// evaluate checks an answer and computes offset and delay (RFC 5905 section 8). elapsed comes from the monotonic clock, so a step of the
// wall clock does not affect it.
func evaluate(p packet, sent time.Time, elapsed time.Duration) (Answer, error) {
	switch code := string(binary.BigEndian.AppendUint32(nil, p.referenceID)); {
	// With stratum 0, the reference ID is a kiss code. These codes mean rate exceeded, access denied and access restricted.
	case p.stratum == 0 && (code == "RATE" || code == "DENY" || code == "RSTR"):
		return Answer{}, fmt.Errorf("%w: kiss code %q", ErrRefused, code)
	case p.leap == notSynchronised, p.stratum == 0, p.stratum > maxStratum:
		return Answer{}, ErrNotSynchronised
	case p.transmit == 0, p.receive == 0:
		return Answer{}, errors.New("server sent no time")
	case p.transmit.sub(p.receive) < 0:
		return Answer{}, errors.New("server's clock went backwards")
	}
	before, after := fromTime(sent), fromTime(sent.Add(elapsed))
	requestOffset, responseOffset := p.receive.sub(before), p.transmit.sub(after)
	return Answer{
		Offset:  requestOffset/2 + responseOffset/2,
		RTT:     max(0, elapsed-p.transmit.sub(p.receive)),
		Stratum: int(p.stratum),
	}, nil
}
