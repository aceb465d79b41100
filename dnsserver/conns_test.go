package dnsserver

import (
	"net/netip"
	"testing"
)

// One unknown network may use a quarter of the connections, and all unknown networks together three quarters. The rest is reserved for
// known (trusted) sources.
func TestConnLimiterReservesAShareForKnownSources(t *testing.T) {
	c := connLimiter{max: 16, perNetwork: map[netip.Prefix]int{}}
	// tryAdd tries to open n connections and returns how many were accepted.
	tryAdd := func(from string, known bool, n int) (added int) {
		for range n {
			if c.add(addr(t, from), known) {
				added++
			}
		}
		return added
	}
	for _, step := range []struct {
		from  string
		known bool
		want  int
	}{
		{from: "192.0.2.1", want: 4},
		{from: "192.0.2.2", want: 0}, // The same /24 is full.
		{from: "2001:db8:0:1::1", want: 4},
		{from: "2001:db8:0:ff::1", want: 0}, // The same /56 is full.
		{from: "2001:db8:0:100::1", want: 4},
		{from: "198.51.100.1", want: 0}, // Unknown sources have used their 12 connections.
		{from: "198.51.100.1", known: true, want: 4},
	} {
		if got := tryAdd(step.from, step.known, 5); got != step.want {
			t.Errorf("%s: accepted %d connections, want %d", step.from, got, step.want)
		}
		if full := step.want == 0 || step.known; full && c.open >= 12 && !c.nearlyFull() {
			t.Errorf("nearlyFull() = false with %d of 16 connections, want true", c.open)
		}
	}
	// Closing connections makes room for another network.
	for range 4 {
		c.remove(addr(t, "192.0.2.7"), false)
		c.remove(addr(t, "198.51.100.1"), true)
	}
	if got := tryAdd("203.0.113.1", false, 5); got != 4 || c.nearlyFull() != true || len(c.perNetwork) != 3 {
		t.Errorf("accepted %d connections with counts %v; want 4, three networks and a nearly full limiter", got, c.perNetwork)
	}
}
