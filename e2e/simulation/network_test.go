//go:build simulation

package simulation

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// retransmit is how often data tries again to cross a partition.
const retransmit = time.Second

const fnvPrime = 1099511628211

// network simulates TCP in memory for the deterministic simulation. Injected faults can block, delay or reset the traffic between any
// two addresses. mu guards all endpoints and connections.
type network struct {
	mu        sync.Mutex
	random    *rand.Rand
	listeners map[string]*listener
	faults    map[*linkFault]bool
	messages  int
	// trace is a hash of each message's time and the runtime's random state. Two runs with the same seed must have the same trace.
	trace uint64
}

// linkFault affects each message from one address to another for which applies is true.
type linkFault struct {
	applies func(from, to netip.Addr) bool
	blocked bool
	// delay is the most that a message is late, and resets the probability that it ends its connection.
	delay  time.Duration
	resets float64
}

func (n *network) inject(f linkFault) (repair func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults[&f] = true
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.faults, &f)
	}
}

// link sums up the faults between two addresses.
func (n *network) link(from, to netip.Addr) (sum linkFault) {
	for f := range n.faults {
		if f.applies(from, to) {
			sum.blocked, sum.delay, sum.resets = sum.blocked || f.blocked, sum.delay+f.delay, sum.resets+f.resets
		}
	}
	return sum
}

// endpoint is one simulated process's view of the network. Killing it disconnects the process, as a crash would.
type endpoint struct {
	*network
	address netip.Addr
	conns   map[*conn]bool
	dead    bool
}

func (n *network) attach(address netip.Addr) *endpoint {
	return &endpoint{network: n, address: address, conns: map[*conn]bool{}}
}

// kill closes the connections of a process, and keeps it from making or accepting others.
func (e *endpoint) kill() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.dead = true
	for c := range e.conns {
		c.shut()
	}
}

type listener struct {
	owner   *endpoint
	address netip.AddrPort
	backlog chan net.Conn
}

func (e *endpoint) listen(_, address string) (net.Listener, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.listeners[address] = &listener{e, netip.MustParseAddrPort(address), make(chan net.Conn, 1024)}
	return e.listeners[address], nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	if c, open := <-l.backlog; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.owner.mu.Lock()
	defer l.owner.mu.Unlock()
	delete(l.owner.listeners, l.address.String())
	close(l.backlog)
	return nil
}

func (e *endpoint) dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	for range 5 {
		if c, err := e.connect(to); err != syscall.ETIMEDOUT {
			return c, err
		}
		if !sleep(ctx, retransmit) {
			return nil, ctx.Err()
		}
	}
	return nil, syscall.ETIMEDOUT
}

func (e *endpoint) connect(to netip.AddrPort) (net.Conn, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.listeners[to.String()]
	switch {
	case e.dead || e.link(e.address, to.Addr()).blocked || e.link(to.Addr(), e.address).blocked:
		return nil, syscall.ETIMEDOUT
	case l == nil || l.owner.dead || len(l.backlog) == cap(l.backlog):
		return nil, syscall.ECONNREFUSED
	}
	near, far := e.newConn(), l.owner.newConn()
	near.peer, far.peer = far, near
	l.backlog <- far
	return near, nil
}

// conn is one end of a connection. Writes never block.
type conn struct {
	*endpoint
	peer     *conn
	inbox    []message
	closed   bool
	deadline time.Time
	// changed wakes the reader; so does timer.
	changed *sync.Cond
	timer   *time.Timer
}

// message is the data of one write, or the end of the stream if it has none.
type message struct {
	data    []byte
	arrives time.Time
}

func (e *endpoint) newConn() *conn {
	c := &conn{endpoint: e, changed: sync.NewCond(&e.mu)}
	c.timer = time.AfterFunc(0, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.changed.Broadcast()
	})
	e.conns[c] = true
	return c
}

func (c *conn) Write(data []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.random.Float64() < c.link(c.address, c.peer.address).resets {
		c.shut()
	}
	if c.closed {
		return 0, syscall.ECONNRESET
	}
	c.send(slices.Clone(data))
	return len(data), nil
}

func (c *conn) send(data []byte) {
	c.messages++
	c.trace = (c.trace^uint64(time.Now().UnixNano()))*fnvPrime + bubbleRandom
	delay := c.random.Int64N(int64(time.Millisecond + c.link(c.address, c.peer.address).delay))
	c.peer.inbox = append(c.peer.inbox, message{data, time.Now().Add(time.Duration(delay))})
	c.peer.changed.Broadcast()
}

func (c *conn) Read(buffer []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; !c.closed; c.changed.Wait() {
		now, wake := time.Now(), c.deadline
		if !wake.IsZero() && !wake.After(now) {
			return 0, os.ErrDeadlineExceeded
		}
		if len(c.inbox) > 0 {
			next := &c.inbox[0]
			if c.link(c.peer.address, c.address).blocked {
				next.arrives = now.Add(retransmit)
			}
			if !next.arrives.After(now) {
				return c.take(buffer)
			}
			if wake.IsZero() || next.arrives.Before(wake) {
				wake = next.arrives
			}
		}
		if !wake.IsZero() {
			c.timer.Reset(wake.Sub(now))
		}
	}
	return 0, net.ErrClosed
}

func (c *conn) take(buffer []byte) (int, error) {
	next := &c.inbox[0]
	if next.data == nil {
		return 0, io.EOF
	}
	n := copy(buffer, next.data)
	if next.data = next.data[n:]; len(next.data) == 0 {
		c.inbox = c.inbox[1:]
	}
	return n, nil
}

func (c *conn) shut() {
	if !c.closed {
		c.closed = true
		delete(c.conns, c)
		c.send(nil)
		c.changed.Broadcast()
	}
}

func (c *conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shut()
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	c.changed.Broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return &net.TCPAddr{IP: c.address.AsSlice(), Port: 1} }
func (c *conn) RemoteAddr() net.Addr             { return c.peer.LocalAddr() }
