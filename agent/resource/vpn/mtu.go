package vpn

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// A packet grows by WireGuard's 32 bytes, UDP's 8 and an IP header (WireGuard's paper, section 5.4.6).
	overhead4, overhead6 = 60, 80
	// minMTU is what IPv6 needs of a link (RFC 8200 section 5). Below it, packets are fragmented instead.
	minMTU = 1280
)

// carrier is the underlay network that carries the tunnel's encrypted packets.
type carrier struct {
	// address is the machine's own.
	address  netip.Addr
	overhead int
}

func carrierOf(s *desired.State) carrier {
	address, _ := netip.ParseAddr(s.Machine.GetAddress()) // An invalid address matches no interface.
	if address.Is6() || slices.ContainsFunc(s.VPN, func(n *agentv1.VpnNode) bool { return strings.HasPrefix(n.Endpoint, "[") }) {
		return carrier{address, overhead6}
	}
	return carrier{address, overhead4}
}

// fit lowers the tunnel's MTU to what an interface with the MTU outer can carry.
func (c carrier) fit(mtu, outer int) int { return min(mtu, max(minMTU, outer-c.overhead)) }

// limit lowers the tunnel's MTU to what the interface with the machine's address can carry, if there is one.
func (c carrier) limit(mtu int, addresses []rtnl.Address) (int, error) {
	links, err := rtnl.Links()
	for _, l := range links {
		if slices.ContainsFunc(addresses, func(a rtnl.Address) bool { return a.Link == l.Index && a.Prefix.Addr() == c.address }) {
			return c.fit(mtu, l.MTU), nil
		}
	}
	return mtu, err
}
