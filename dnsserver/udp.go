package dnsserver

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

const (
	// yieldEvery is how many batches a reader answers before it yields the processor.
	yieldEvery = 8
	// errorPause is the delay after a kernel error such as ENOMEM or EMFILE.
	errorPause = 50 * time.Millisecond
)

// reader answers the queries of one socket.
type reader struct {
	responder
	conn  *net.UDPConn
	batch *batch
	// waiting tracks the queries that are answered asynchronously.
	waiting sync.WaitGroup
}

// run reads and answers until ctx ends and the socket is closed.
func (r *reader) run(ctx context.Context) {
	defer r.waiting.Wait()
	raw, _ := r.conn.SyscallConn() // It fails only for nil.
	read, write := r.batch.read, r.batch.write
	for turn := 1; ctx.Err() == nil; turn++ {
		if raw.Read(read) != nil || r.batch.count == 0 {
			pause(ctx)
			continue
		}
		r.answer(ctx)
		_ = raw.Write(write) // It fails only once the socket is closed.
		if r.batch.unsent > 0 {
			r.s.count(&Stats{Unsent: r.batch.unsent})
		}
		if turn%yieldEvery == 0 {
			runtime.Gosched()
		}
	}
}

func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(errorPause):
	}
}

// answer queues the answers to the batch, except those that need a slow step.
func (r *reader) answer(ctx context.Context) {
	r.refresh(time.Now())
	for i := range r.batch.count {
		query, control, cut := r.batch.query(i)
		anyInterface(control)
		peer := r.batch.peer(i)
		switch answer, next := r.respond(r.batch.room(), query, cut, sourceOf(peer).Addr()); {
		case next != stepDone:
			r.answerAsync(ctx, slices.Clone(query), slices.Clone(control), peer, next)
		case len(answer) > 0:
			r.batch.answer(i, answer)
		}
	}
	r.set = nil // An idle reader must not keep old zones in memory.
	r.s.count(&r.tally)
}

// anyInterface clears the interface index in received control messages (ip(7) IP_PKTINFO, RFC 3542 section 6.1), so that they select only
// the answer's source address and routing selects the interface. Link-local addresses keep their interface.
func anyInterface(control []byte) {
	for len(control) >= unix.SizeofCmsghdr {
		h, data, rest, err := unix.ParseOneSocketControlMessage(control)
		switch {
		case err != nil:
			return
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && len(data) >= unix.SizeofInet4Pktinfo:
			clear(data[:4])
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && len(data) >= unix.SizeofInet6Pktinfo:
			if !netip.AddrFrom16([16]byte(data)).IsLinkLocalUnicast() {
				clear(data[16:20])
			}
		}
		control = rest
	}
}

// answerAsync answers the latest query in a goroutine, or drops it if too many are pending.
func (r *reader) answerAsync(ctx context.Context, query, control []byte, to netip.AddrPort, next step) {
	s, reply := r.s, zone.Reply{Max: r.reply.Max, Options: slices.Clone(r.reply.Options)}
	select {
	case s.slow <- struct{}{}:
	default:
		r.tally.Overflowed++
		return
	}
	send := func(msg []byte) (err error) {
		if len(msg) > reply.Max {
			return ErrTooLarge
		}
		if len(msg) > 0 {
			_, _, err = r.conn.WriteMsgUDPAddrPort(msg, control, to)
		}
		return err
	}
	r.waiting.Go(func() {
		defer func() { <-s.slow }()
		// Send errors are ignored, because UDP clients retry.
		switch next {
		case stepFallback:
			reply.Max = zone.MaxMessage
			_ = send(s.cfg.Fallback(ctx, query, false))
		case stepSpecial:
			if s.cfg.Special(ctx, sourceOf(to), query, false, reply.Options, send) != nil {
				s.count(&Stats{Unsent: 1})
			}
		case stepOnline:
			if errors.Is(send(zone.WithOptions(s.cfg.Online(ctx, s.set.Load(), query, false), reply.Options)), ErrTooLarge) {
				var q zone.Query
				zone.Parse(query, &q)
				_ = send(truncated(nil, &q, &reply))
			}
		}
	})
}
