package dnsserver

import (
	"context"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// yieldEvery is how many batches a reader answers before it yields the processor.
const yieldEvery = 8

// errorPause is the delay after a kernel error such as ENOMEM or EMFILE.
const errorPause = 50 * time.Millisecond

// serveUDP reads and answers until the server stops, and closes the socket.
func (s *Server) serveUDP(ctx context.Context, socket *socket, wildcard bool, c *counters) {
	r := reader{responder: responder{s: s}, socket: socket, batch: newBatch(wildcard), counters: c}
	defer socket.close()
	defer r.waiting.Wait()
	r.run(ctx)
}

// reader answers the queries of one socket.
type reader struct {
	responder
	socket   *socket
	batch    *batch
	counters *counters
	messages [batchSize][]byte
	queries  [batchSize]zone.Query
	verdicts [batchSize]zone.Verdict
	// waiting tracks the queries that are answered asynchronously.
	waiting sync.WaitGroup
}

func (r *reader) run(ctx context.Context) {
	var n int
	var errno unix.Errno
	read := func(uintptr) bool {
		n, errno = r.batch.read(r.socket.fd)
		return errno != unix.EAGAIN
	}
	for turn := 1; ; turn++ {
		if turn%yieldEvery == 0 {
			if ctx.Err() != nil {
				return
			}
			runtime.Gosched()
		}
		if r.socket.watched || !read(0) {
			if err := r.socket.watch(true); err != nil {
				pause(ctx)
				continue
			}
			if r.socket.read(read) != nil {
				if ctx.Err() != nil {
					return
				}
				pause(ctx)
				continue
			}
		}
		switch {
		case errno == unix.EINTR:
			continue
		case errno != 0:
			pause(ctx)
			continue
		case n == batchSize:
			// More packets are expected, so stop polling. If that fails, the extra poller events only cost time.
			_ = r.socket.watch(false)
		}
		r.answer(ctx, n)
		r.counters.add(&r.tally)
		if !r.write(ctx) {
			return
		}
		r.batch.reset(n)
	}
}

func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(errorPause):
	}
}

// answer makes the answers to the n queries that were read.
func (r *reader) answer(ctx context.Context, n int) {
	r.refresh(time.Now())
	for i := range n {
		r.messages[i], _ = r.batch.query(i)
	}
	r.set.ParseAll(r.messages[:n], r.queries[:n], r.verdicts[:n])
	for i := range n {
		_, cut := r.batch.query(i)
		from := r.batch.source(i)
		answer, next := r.respond(r.batch.room(), &r.queries[i], r.verdicts[i], cut, from.Addr())
		if next == stepDone {
			r.batch.answer(i, answer)
			continue
		}
		p := r.batch.detach(i, from)
		p.max, p.options = r.reply.Max, append([]byte(nil), r.reply.Options...)
		r.answerAsync(ctx, p, next)
	}
	r.closeAccounts()
	r.set = nil // An idle reader must not keep old zones in memory.
}

// write sends the queued answers. It reports false when ctx has ended meanwhile.
func (r *reader) write(ctx context.Context) bool {
	for from := 0; from < r.batch.queued; {
		n, errno := r.batch.write(r.socket.fd, from)
		switch errno {
		case 0:
			from += n
		case unix.EAGAIN:
			if !r.socket.writable(ctx) {
				return false
			}
		case unix.EINTR:
		default:
			// The destination is invalid, such as port 0, or blocked by the firewall.
			r.tally[statUnsent]++
			from++
		}
	}
	return true
}

// answerAsync answers a packet in a goroutine, or drops it if too many are pending.
func (r *reader) answerAsync(ctx context.Context, p packet, next step) {
	s, socket := r.s, r.socket
	select {
	case s.slow <- struct{}{}:
	default:
		r.tally[statOverflowed]++
		return
	}
	r.waiting.Go(func() {
		defer func() { <-s.slow }()
		send := func(msg []byte) error {
			switch {
			case len(msg) == 0:
				return nil
			case len(msg) > p.max:
				return ErrTooLarge
			}
			for {
				switch errno := p.send(socket.fd, msg); errno {
				case 0:
					return nil
				case unix.EAGAIN:
					if !socket.writable(ctx) {
						return ctx.Err()
					}
				default:
					return errno
				}
			}
		}
		// Send errors are ignored, because UDP clients retry.
		switch next {
		case stepFallback:
			p.max = zone.MaxMessage
			_ = send(s.cfg.Fallback(ctx, p.data, false))
		case stepSpecial:
			if s.cfg.Special(ctx, p.from, p.data, false, p.options, send) != nil {
				s.counters[0].n[statUnsent].Add(1)
			}
		case stepOnline:
			_ = send(p.fit(s.cfg.Online(ctx, s.set.Load(), p.data, false)))
		}
	})
}

// fit adds the answer's options to a message, or truncates it where it is larger than the source may get.
func (p *packet) fit(msg []byte) []byte {
	msg = zone.WithOptions(msg, p.options)
	if len(msg) <= p.max {
		return msg
	}
	var q zone.Query
	zone.Parse(p.data, &q)
	msg = q.Refuse(nil, zone.Success, &zone.Reply{Max: p.max, Options: p.options})
	if len(msg) > 2 {
		msg[2] |= flagTC
	}
	return msg
}
