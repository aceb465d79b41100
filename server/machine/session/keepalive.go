package session

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A connection is pinged once it has been silent for pingAfter, and closed if it stays so for pingTimeout.
	pingAfter, pingTimeout = 20 * time.Second, 10 * time.Second
	// pingBeat is the time between two batches of pings. Times are rounded down to it, so a ping may be early but is never late.
	pingBeat = time.Second
	// slowPing is how long a connection that takes no data can delay the pings of the others.
	slowPing = 20 * time.Millisecond
	// frameHeader is the size of an HTTP/2 frame's header, whose first frameLength bytes give the size of the rest (RFC 9113, section 4.1).
	frameHeader, frameLength = 9, 3
)

// pingFrame is an HTTP/2 PING with eight zero bytes, as gRPC sends it (RFC 9113, section 6.7).
var pingFrame = [frameHeader + 8]byte{2: 8, 3: 6}

// pinger closes the connections of agents that no longer answer. gRPC's own keepalive needs two timers and two goroutines for each ping,
// at a different moment for each connection, which is much of an idle server's work. TCP's keepalive would miss a frozen agent.
type pinger struct {
	began time.Time

	mu sync.Mutex
	// watched may still hold closed connections. A timer for the next beat runs unless it is empty.
	watched []watchedConn
}

// watchedConn is a connection that needs no attention before due.
type watchedConn struct {
	conn *pingedConn
	due  time.Duration
}

// now returns the time of the latest beat. All times of a pinger count from its beginning.
func (p *pinger) now() time.Duration { return time.Since(p.began).Truncate(pingBeat) }

// watch returns a connection for an HTTP/2 server, which is pinged until it is closed.
func (p *pinger) watch(conn net.Conn) net.Conn {
	c := &pingedConn{Conn: conn, pinger: p, writing: make(chan struct{}, 1)}
	c.heard.Store(int64(p.now()))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.watched = append(p.watched, watchedConn{conn: c}); len(p.watched) == 1 {
		p.scheduleBeat()
	}
	return c
}

func (p *pinger) scheduleBeat() { time.AfterFunc(pingBeat-time.Since(p.began)%pingBeat, p.beat) }

func (p *pinger) beat() {
	silent := p.sweep()
	queue := make(chan *pingedConn, len(silent))
	for _, c := range silent {
		queue <- c
	}
	close(queue)
	pingAll(queue)
}

// sweep closes the connections whose answer is overdue, and returns those that need a ping.
func (p *pinger) sweep() (silent []*pingedConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, kept := p.now(), p.watched[:0]
	for _, w := range p.watched {
		if c := w.conn; w.due <= now {
			switch heard, pinged := time.Duration(c.heard.Load()), time.Duration(c.pinged.Load()); {
			case c.closed.Load():
				continue
			case now < heard+pingAfter:
				w.due = heard + pingAfter
			case pinged <= heard:
				silent, w.due = append(silent, c), now+pingTimeout
			case now >= pinged+pingTimeout:
				go c.Close() // TLS may wait for seconds to send its last message.
				continue
			}
		}
		kept = append(kept, w)
	}
	clear(p.watched[len(kept):])
	if p.watched = kept; len(kept) > 0 {
		p.scheduleBeat()
	}
	return silent
}

// pingAll empties a closed queue. If that takes long, another goroutine joins in, because a write may block.
func pingAll(queue <-chan *pingedConn) {
	if len(queue) > 1 {
		defer time.AfterFunc(slowPing, func() { pingAll(queue) }).Stop()
	}
	for c := range queue {
		c.ping()
	}
}

// pingedConn puts pings between the frames that gRPC writes. gRPC reads the answers, and ignores them.
type pingedConn struct {
	net.Conn
	pinger *pinger
	// heard and pinged are the times of the last read and the last ping.
	heard, pinged atomic.Int64
	closed        atomic.Bool

	// writing is the lock of writes and of the fields below. Waiting for a mutex would stop the clock of a simulation.
	writing  chan struct{}
	position framePosition
	owesPing bool
}

func (c *pingedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.heard.Store(int64(c.pinger.now()))
	return n, err
}

func (c *pingedConn) Write(p []byte) (int, error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	n, err := c.Conn.Write(p)
	c.position.advance(p[:n])
	c.writeOwedPing()
	return n, err
}

func (c *pingedConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

func (c *pingedConn) ping() {
	c.pinged.Store(int64(c.pinger.now()))
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	c.owesPing = true
	c.writeOwedPing()
}

func (c *pingedConn) writeOwedPing() {
	if c.owesPing && c.position == (framePosition{}) {
		c.owesPing = false
		_, _ = c.Conn.Write(pingFrame[:]) // A ping that fails gets no answer, which closes the connection.
	}
}

// framePosition counts the bytes of a frame's header that have passed, and those of its payload that have not. It is zero between frames.
type framePosition struct{ header, payload int }

func (f *framePosition) advance(p []byte) {
	for len(p) > 0 {
		if f.header < frameLength {
			f.payload = f.payload<<8 | int(p[0])
		}
		if f.header < frameHeader {
			f.header, p = f.header+1, p[1:]
		} else {
			n := min(f.payload, len(p))
			f.payload, p = f.payload-n, p[n:]
		}
		if f.header == frameHeader && f.payload == 0 {
			f.header = 0
		}
	}
}
