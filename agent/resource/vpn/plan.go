package vpn

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/port"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	defaultPort = port.WireGuard
	defaultMTU  = 1420
)

// config is the desired state of the WireGuard interface.
type config struct {
	// address has the prefix length of the VPN's range, so that the kernel routes the range itself.
	address netip.Prefix
	port    int
	mtu     int
	// peers are in order of name.
	peers []peer
	// routes are the ranges beyond the VPN's own, sorted.
	routes []netip.Prefix
	// keepalive is set behind NAT, to keep the mappings open.
	keepalive bool
	forward   bool
	joined    policyRouting
}

type peer struct {
	name string
	key  wgtypes.Key
	// endpoint is the zero value if only the peer can initiate a handshake.
	endpoint netip.AddrPort
	// allowed are the ranges that are behind it, sorted.
	allowed []netip.Prefix
	// keepalive is set if this peer may be unable to initiate a handshake.
	keepalive bool
}

// plan returns the desired interface, or the zero config if the machine has no VPN address yet.
func plan(s *desired.State) (config, error) {
	m := s.Machine.GetVpn()
	if m.GetAddress() == "" {
		return config{}, nil
	}
	cidr, err := netip.ParsePrefix(m.Cidr)
	if err != nil {
		return config{}, errs.New(errs.Invalid, "cannot use range %q of the VPN", m.Cidr)
	}
	address, err := netip.ParseAddr(m.Address)
	if err != nil || !cidr.Contains(address) {
		return config{}, errs.New(errs.Invalid, "cannot use address %q in range %s of the VPN", m.Address, cidr)
	}
	c := config{
		address: netip.PrefixFrom(address, cidr.Bits()), port: cmp.Or(int(m.Port), defaultPort), mtu: cmp.Or(int(m.Mtu), defaultMTU),
		keepalive: m.BehindNat, forward: m.Gateway || m.Relay,
	}
	c.joined = policyRoutingFor(s, c.port)
	if err := c.addPeers(s, cidr); err != nil {
		return config{}, err
	}
	return c, nil
}

// addPeers adds the direct peers, and then assigns relayed nodes to their relays. Each range goes to the first peer by name that claims it,
// except the ranges behind this machine.
func (c *config) addPeers(s *desired.State, cidr netip.Prefix) error {
	self := s.Machine.MachineId
	taken := make(map[netip.Prefix]bool)
	relays := make(map[string]int)
	nodes := slices.Clone(s.VPN)
	slices.SortStableFunc(nodes, func(a, b *agentv1.VpnNode) int { return strings.Compare(a.Name, b.Name) })
	for _, n := range nodes {
		if n.MachineId == self && self != "" {
			for _, r := range prefixes(n.Routes) {
				taken[r] = true
			}
		}
	}
	known := func(id string) bool {
		return slices.ContainsFunc(nodes, func(n *agentv1.VpnNode) bool { return n.MachineId == id && n.Address != "" && n.PublicKey != "" })
	}
	var relayed []*agentv1.VpnNode
	for _, n := range nodes {
		switch {
		// Skip this machine, and the nodes that have no address or key yet.
		case n.MachineId == self && self != "", n.Address == "", n.PublicKey == "":
			continue
		// Via is the machine that relays for this node. If that is this machine, or is not usable, the node is a direct peer.
		case n.Via != "" && n.Via != self && known(n.Via):
			relayed = append(relayed, n)
			continue
		}
		p, err := newPeer(n)
		if err != nil {
			return err
		}
		if err := c.allow(&p, n, cidr, taken); err != nil {
			return err
		}
		if n.MachineId != "" {
			relays[n.MachineId] = len(c.peers)
		}
		c.peers = append(c.peers, p)
	}
	for _, n := range relayed {
		i, ok := relays[n.Via]
		if !ok {
			continue // relays do not chain, so the node is unreachable
		}
		if err := c.allow(&c.peers[i], n, cidr, taken); err != nil {
			return err
		}
	}
	for i := range c.peers {
		slices.SortFunc(c.peers[i].allowed, netip.Prefix.Compare)
	}
	slices.SortFunc(c.routes, netip.Prefix.Compare)
	return nil
}

func newPeer(n *agentv1.VpnNode) (peer, error) {
	key, err := wgtypes.ParseKey(n.PublicKey)
	if err != nil {
		return peer{}, errs.New(errs.Invalid, "cannot use public key %q of VPN node %s", n.PublicKey, n.Name)
	}
	p := peer{name: n.Name, key: key, keepalive: n.Keepalive}
	if n.Endpoint != "" {
		if p.endpoint, err = netip.ParseAddrPort(n.Endpoint); err != nil {
			return peer{}, errs.New(errs.Invalid, "cannot use endpoint %q of VPN node %s", n.Endpoint, n.Name)
		}
		p.endpoint = netip.AddrPortFrom(p.endpoint.Addr().Unmap(), p.endpoint.Port())
	}
	return p, nil
}

// allow assigns a node's address and ranges to a peer, and adds routes for ranges outside the VPN's own.
func (c *config) allow(p *peer, n *agentv1.VpnNode, cidr netip.Prefix, taken map[netip.Prefix]bool) error {
	address, err := netip.ParseAddr(n.Address)
	if err != nil {
		return errs.New(errs.Invalid, "cannot use address %q of VPN node %s", n.Address, n.Name)
	}
	ranges := []netip.Prefix{netip.PrefixFrom(address, address.BitLen())}
	for _, text := range n.Routes {
		r, err := netip.ParsePrefix(text)
		if err != nil {
			return errs.New(errs.Invalid, "cannot use range %q behind VPN node %s", text, n.Name)
		}
		ranges = append(ranges, r.Masked())
	}
	for i, r := range ranges {
		if taken[r] {
			continue
		}
		taken[r] = true
		p.allowed = append(p.allowed, r)
		// The first range is the node's own address. It needs no route, and neither does a range inside the VPN's own.
		if inside := cidr.Contains(r.Addr()) && r.Bits() >= cidr.Bits(); i > 0 && !inside {
			c.routes = append(c.routes, r)
		}
	}
	// Joined are the ranges of other networks that the VPN joins with this machine's. They get no route of their own.
	for _, r := range prefixes(n.Joined) {
		if !taken[r] {
			taken[r], p.allowed = true, append(p.allowed, r)
		}
	}
	return nil
}

// fingerprint identifies the settings that can disconnect the machine, mainly the ranges that are routed into the VPN.
func (c *config) fingerprint() string {
	text := fmt.Sprintf("%s port %d mtu %d routes %v", c.address.Masked(), c.port, c.mtu, c.routes)
	if rules := diverting(c.joined.rules); len(rules) > 0 {
		text += fmt.Sprint(" rules ", rules)
	}
	return text
}
