package dnsserver

import (
	"net/netip"
	"sync"
)

// conns enforces the limits on TCP connections.
type conns struct {
	max int

	mu sync.Mutex
	// open counts all connections. unknown counts those from unknown sources, which may use three quarters of max.
	open, unknown int
	// of counts the connections of each unknown network, which may use a quarter of max.
	of map[netip.Prefix]int
}

// add counts a new connection, or returns false if a limit is reached.
func (c *conns) add(from netip.Addr, known bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	net := networkOf(from)
	if c.open >= c.max || !known && (c.unknown >= c.max-c.max/4 || c.of[net] >= max(c.max/4, 1)) {
		return false
	}
	c.open++
	if !known {
		c.unknown++
		c.of[net]++
	}
	return true
}

// remove forgets a connection that was added.
func (c *conns) remove(from netip.Addr, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	if known {
		return
	}
	net := networkOf(from)
	c.unknown--
	if c.of[net]--; c.of[net] == 0 {
		delete(c.of, net)
	}
}

// scarce reports whether so few connections are left that idle ones should be closed early.
func (c *conns) scarce() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.max >= 4 && c.open >= c.max-c.max/4
}
