package dnsserver

import (
	"net/netip"
	"sync"
)

// connLimiter limits the number of open TCP connections. It reserves a share for known sources, the addresses that [Config.Known] accepts.
// With a max of 100, all unknown sources together can open 75 connections, and a single unknown network can open 25.
type connLimiter struct {
	max int

	mu sync.Mutex
	// open counts all connections. unknown counts those from unknown sources, which may use three quarters of max.
	open, unknown int
	// perNetwork counts the connections of each unknown network, which may use a quarter of max.
	perNetwork map[netip.Prefix]int
}

// add counts a new connection, or returns false if a limit is reached.
func (c *connLimiter) add(from netip.Addr, known bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	net := networkOf(from)
	if c.open >= c.max {
		return false
	}
	unknownFull := c.unknown >= c.max-c.max/4
	if !known && (unknownFull || c.perNetwork[net] >= max(c.max/4, 1)) {
		return false
	}
	c.open++
	if !known {
		c.unknown++
		c.perNetwork[net]++
	}
	return true
}

// remove forgets a connection that was added.
func (c *connLimiter) remove(from netip.Addr, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	if known {
		return
	}
	net := networkOf(from)
	c.unknown--
	if c.perNetwork[net]--; c.perNetwork[net] == 0 {
		delete(c.perNetwork, net)
	}
}

// nearlyFull reports whether so few connections are left that idle ones should be closed early.
func (c *connLimiter) nearlyFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.max >= 4 && c.open >= c.max-c.max/4
}
