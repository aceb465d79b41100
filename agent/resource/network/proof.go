package network

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_NETWORK, Covers: []string{"network"}, Waits: true, Observe: observe,
	Wanted: func(s *desired.State) bool {
		n := s.Pool.GetNetworking()
		return n.GetMtu() > 0 || len(n.GetAddresses())+len(n.GetRoutes()) > 0
	},
}}

// observe checks that the primary interface has the desired MTU and addresses, and that the kernel has the desired routes.
func observe(p *prove.Round) prove.Verdict {
	const expected = "network as desired"
	want := p.State.Pool.GetNetworking()
	l, ok := p.PrimaryLink(p.State)
	if !ok {
		return prove.Failed(expected, "no interface has "+cmp.Or(p.State.Machine.GetAddress(), "an address"), "see whether something else configures the network of the machine")
	}
	var wrong []string
	if mtu := int(want.GetMtu()); mtu > 0 && l.MTU != mtu {
		wrong = append(wrong, fmt.Sprintf("%s has MTU %d, not %d", l.Name, l.MTU, mtu))
	}
	for _, text := range want.GetAddresses() {
		if a, err := netip.ParsePrefix(text); err != nil || !slices.Contains(l.Addresses, a) {
			wrong = append(wrong, fmt.Sprintf("%s has no address %s", l.Name, text))
		}
	}
	if len(want.GetRoutes()) > 0 {
		present := procRoutes(p)
		for _, r := range want.GetRoutes() {
			to, err := netip.ParsePrefix(r.To)
			via, err2 := netip.ParseAddr(r.Via)
			matches := func(actual procRoute) bool {
				return actual.to == to.Masked() && actual.via == via && (r.Metric == 0 || actual.metric == r.Metric)
			}
			if err != nil || err2 != nil || !slices.ContainsFunc(present, matches) {
				wrong = append(wrong, fmt.Sprintf("no route to %s via %s", r.To, r.Via))
			}
		}
	}
	return prove.Mismatch(expected, wrong, prove.Repairs)
}

type procRoute struct {
	to     netip.Prefix
	via    netip.Addr
	metric uint32
}

// procRoutes reads the IPv4 and IPv6 routes of the machine's network namespace. An unreadable table counts as empty.
func procRoutes(p *prove.Round) []procRoute {
	var list []procRoute
	v4, _ := p.Host.ReadFile("/proc/self/net/route")
	for line := range strings.Lines(string(v4)) {
		f := strings.Fields(line)
		if len(f) < 8 {
			continue
		}
		// The columns are: 1 destination, 2 gateway, 6 metric, 7 mask.
		to, ok := hostOrder(f[1])
		via, ok2 := hostOrder(f[2])
		mask, ok3 := hostOrder(f[7])
		if !ok || !ok2 || !ok3 {
			continue // the header
		}
		ones, _ := net.IPMask(mask.AsSlice()).Size()
		metric, _ := strconv.ParseUint(f[6], 10, 32)
		list = append(list, procRoute{netip.PrefixFrom(to, ones), via, uint32(metric)})
	}
	v6, _ := p.Host.ReadFile("/proc/self/net/ipv6_route")
	for line := range strings.Lines(string(v6)) {
		f := strings.Fields(line)
		if len(f) < 6 {
			continue
		}
		// The columns are: 0 destination, 1 prefix length, 4 gateway, 5 metric.
		to, err := hex.DecodeString(f[0])
		via, err2 := hex.DecodeString(f[4])
		bits, err3 := strconv.ParseUint(f[1], 16, 8)
		metric, _ := strconv.ParseUint(f[5], 16, 32)
		if err != nil || err2 != nil || err3 != nil || len(to) != 16 || len(via) != 16 {
			continue
		}
		list = append(list, procRoute{netip.PrefixFrom(netip.AddrFrom16([16]byte(to)), int(bits)), netip.AddrFrom16([16]byte(via)), uint32(metric)})
	}
	return list
}

// hostOrder parses an address in /proc/net/route: eight hexadecimal digits in host byte order.
func hostOrder(text string) (netip.Addr, bool) {
	n, err := strconv.ParseUint(text, 16, 32)
	if err != nil || len(text) != 8 {
		return netip.Addr{}, false
	}
	var b [4]byte
	binary.NativeEndian.PutUint32(b[:], uint32(n))
	return netip.AddrFrom4(b), true
}
