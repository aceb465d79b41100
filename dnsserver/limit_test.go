package dnsserver

import (
	"net/netip"
	"testing"
)

func addr(t *testing.T, text string) netip.Addr {
	t.Helper()
	a, err := netip.ParseAddr(text)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// countDecisions requests n responses within one second and returns how many were {allowed, slipped (sent truncated), dropped}.
func countDecisions(l *limiter, from netip.Addr, k responseKind, second uint32, n int) (got [3]int) {
	for range n {
		got[l.decide(from, k, second)]++
	}
	return got
}

func TestLimitAppliesPerNetworkKindAndSecond(t *testing.T) {
	l := newLimiter(100)
	one := addr(t, "192.0.2.1")
	if got := countDecisions(l, one, kindPositive, 7, 300); got != [3]int{100, 100, 100} {
		t.Errorf("300 answers: %v; want 100 allowed, 100 slipped and 100 dropped", got)
	}
	for _, c := range []struct {
		name   string
		from   string
		kind   responseKind
		second uint32
		want   [3]int
	}{
		{name: "same network", from: "192.0.2.200", kind: kindPositive, second: 7, want: [3]int{0, 5, 5}},
		{name: "another network", from: "192.0.3.1", kind: kindPositive, second: 7, want: [3]int{10, 0, 0}},
		{name: "another kind", from: "192.0.2.1", kind: kindNameError, second: 7, want: [3]int{10, 0, 0}},
		{name: "the next second", from: "192.0.2.1", kind: kindPositive, second: 8, want: [3]int{10, 0, 0}},
		{name: "seconds wrap", from: "192.0.2.1", kind: kindNoData, second: 1<<32 - 1, want: [3]int{10, 0, 0}},
		{name: "a /56", from: "2001:db8:0:1::1", kind: kindPositive, second: 7, want: [3]int{10, 0, 0}},
		{name: "IPv6 with the same leading bytes", from: "c000:0200::", kind: kindPositive, second: 7, want: [3]int{10, 0, 0}},
	} {
		if got := countDecisions(l, addr(t, c.from), c.kind, c.second, 10); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
	countDecisions(l, addr(t, "2001:db8::1"), kindPositive, 9, 100)
	if got := countDecisions(l, addr(t, "2001:db8:0:ff::2"), kindPositive, 9, 10); got[limitAllow] != 0 {
		t.Errorf("same /56: %v, want none allowed", got)
	}
	if got := countDecisions(l, addr(t, "2001:db8:0:100::2"), kindPositive, 9, 10); got[limitAllow] != 10 {
		t.Errorf("next /56: %v, want all 10 allowed", got)
	}
}

// A flood from more networks than the table can store must not evict a network that is over its limit. Nor may it limit the networks
// that sent only one query.
func TestLimitRemembersHeavySenders(t *testing.T) {
	l := newLimiter(50)
	heavy := addr(t, "198.51.100.1")
	countDecisions(l, heavy, kindPositive, 1, 200)
	for i := range 200_000 {
		from := netip.AddrFrom4([4]byte{byte(11 + i>>16), byte(i >> 8), byte(i), 1})
		if l.decide(from, kindPositive, 1) != limitAllow {
			t.Fatalf("answer %d to %s is limited", i, from)
		}
	}
	if got := countDecisions(l, heavy, kindPositive, 1, 100); got[limitAllow] != 0 {
		t.Errorf("%d answers after the flood, want 0", got[limitAllow])
	}
}

func TestNoLimit(t *testing.T) {
	if newLimiter(0) != nil {
		t.Error("newLimiter(0) returned a limiter, want nil")
	}
	l := newLimiter(1 << 40)
	if got := countDecisions(l, addr(t, "192.0.2.1"), kindPositive, 1, 1000); got[limitAllow] != 1000 {
		t.Errorf("with a huge limit: %v, want all 1000 allowed", got)
	}
}
