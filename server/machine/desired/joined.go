package desired

import (
	"net"
	"net/netip"
	"slices"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/routes"
	"github.com/provisionr/provisionr/server/state"
)

// joining holds what a VPN needs to carry its machines' own addresses between the networks that it lists. It is nil if it lists none.
type joining struct {
	s   *state.Snapshot
	vpn *provisionrv1.Vpn
	// machines are the nodes by id.
	machines map[string]*provisionrv1.Machine
	// ends sums up the nodes of one pool in one network. They share one component, so they count as public only if all are.
	ends map[[2]string]routes.End
}

func (v *view) newJoining(all *vpnNodes) *joining {
	if len(all.vpn.GetSpec().GetNetworks()) == 0 {
		return nil
	}
	j := &joining{s: v.s, vpn: all.vpn, machines: map[string]*provisionrv1.Machine{}, ends: map[[2]string]routes.End{}}
	for _, n := range all.nodes {
		m := v.s.Machine(n.MachineId)
		end, key := routes.EndOf(v.s, m), [2]string{n.Pool, m.GetSpec().GetNetwork()}
		if others, ok := j.ends[key]; ok {
			end.Public = end.Public && others.Public
		}
		j.machines[n.MachineId], j.ends[key] = m, end
	}
	return j
}

// networkWith names the network that has a range, or returns "".
func networkWith(s *state.Snapshot, cidr string) string {
	for n := range s.Networks() {
		if cidr != "" && n.GetSpec().GetCidr() == cidr {
			return n.GetMetadata().GetName()
		}
	}
	return ""
}

// joinedRanges returns the known IPv4 ranges of the networks that a VPN lists, except that of one.
func joinedRanges(s *state.Snapshot, vpn *provisionrv1.Vpn, except string) (ranges []string) {
	for _, name := range vpn.GetSpec().GetNetworks() {
		if p, err := netip.ParsePrefix(s.Network(name).GetSpec().GetCidr()); err == nil && p.Addr().Is4() && name != except {
			ranges = append(ranges, p.String())
		}
	}
	return ranges
}

func lists(vpn *provisionrv1.Vpn, network string) bool {
	return slices.Contains(vpn.GetSpec().GetNetworks(), network)
}

// networkOf returns the network of a node, or "" for a VpnPeer or if no networks are joined.
func (j *joining) networkOf(id string) string {
	if j == nil {
		return ""
	}
	return j.machines[id].GetSpec().GetNetwork()
}

func (j *joining) end(w viewer) routes.End {
	end := j.ends[[2]string{w.pool, w.network}]
	end.At.Network = w.network // It may have no node yet.
	return end
}

// apart reports whether two parties in joined networks need a relay.
func (j *joining) apart(a, b viewer) bool {
	return j != nil && routes.Joins(j.vpn, a.network, b.network) && !routes.Meet(j.s, j.vpn, j.end(a), j.end(b))
}

// within returns the relays that can peer with all the parties in joined networks, or all relays if none can.
func (j *joining) within(relays []string, parties ...viewer) []string {
	if j == nil {
		return relays
	}
	near := slices.DeleteFunc(slices.Clone(relays), func(id string) bool {
		relay := j.end(viewer{pool: j.machines[id].GetSpec().GetPool(), network: j.networkOf(id)})
		misses := func(w viewer) bool { return lists(j.vpn, w.network) && !routes.Meet(j.s, j.vpn, relay, j.end(w)) }
		return slices.ContainsFunc(parties, misses)
	})
	if len(near) == 0 {
		return relays
	}
	return near
}

// complete gives a viewer's copy of a node the addresses that lead to it, and its public endpoint if there are no routes to its own. home
// is set if the node is the relay for all the viewer's traffic.
func (j *joining) complete(w viewer, n *agentv1.VpnNode, home bool) {
	if j == nil {
		return
	}
	network, status := j.networkOf(n.MachineId), j.machines[n.MachineId].GetStatus()
	joined := routes.Joins(j.vpn, w.network, network)
	switch own, _ := netip.ParseAddr(status.GetAddress()); {
	case home && lists(j.vpn, w.network):
		n.Joined = joinedRanges(j.s, j.vpn, w.network)
	case own.Is4() && (joined || w.isRelay() && lists(j.vpn, network)):
		n.Joined = []string{netip.PrefixFrom(own, own.BitLen()).String()}
	}
	if !joined || routes.Routed(j.s, w.network, network) {
		return
	}
	_, port, err := net.SplitHostPort(n.Endpoint)
	if n.Endpoint = ""; err == nil && status.GetPublicAddress() != "" {
		n.Endpoint, n.Keepalive = net.JoinHostPort(status.GetPublicAddress(), port), true
	}
}
