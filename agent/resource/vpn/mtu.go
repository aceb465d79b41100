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

// underlay is the network that carries the tunnel's encrypted packets.
type underlay struct {
	// address is the machine's own.
	address  netip.Addr
	overhead int
}

func underlayOf(s *desired.State) underlay {
	address, _ := netip.ParseAddr(s.Machine.GetAddress()) // An invalid address matches no interface.
	if address.Is6() || slices.ContainsFunc(s.VPN, func(n *agentv1.VpnNode) bool { return strings.HasPrefix(n.Endpoint, "[") }) {
		return underlay{address, overhead6}
	}
	return underlay{address, overhead4}
}

// fit lowers the tunnel's MTU so that its encrypted packets fit an interface with the MTU outer. For example, over IPv4 with an outer
// MTU of 1450, a tunnel MTU of 1420 becomes 1390.
func (c underlay) fit(mtu, outer int) int { return min(mtu, max(minMTU, outer-c.overhead)) }

// limit lowers the tunnel's MTU to what the interface with the machine's address can carry, if there is one.
func (c underlay) limit(mtu int, addresses []rtnl.Address) (int, error) {
	links, err := rtnl.Links()
	for _, l := range links {
		if slices.ContainsFunc(addresses, func(a rtnl.Address) bool { return a.Link == l.Index && a.Prefix.Addr() == c.address }) {
			return c.fit(mtu, l.MTU), nil
		}
	}
	return mtu, err
}
