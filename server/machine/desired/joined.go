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

// joinedNetworks computes routes for a VPN that connects whole networks. For example, if the VPN's spec lists networks a (10.0.0.0/16)
// and b (10.1.0.0/16), a machine in a reaches a machine in b at its ordinary 10.1.x.x address, through WireGuard. Two machines that
// cannot connect directly go through a relay, a machine that forwards for others.
//
// The pointer is nil for a VPN that lists no networks. In the methods, a viewer identifies the machines (a pool in one network) whose
// list of VPN peers is being compiled.
type joinedNetworks struct {
	s   *state.Snapshot
	vpn *provisionrv1.Vpn
	// machines contains the machines of the VPN's nodes, by ID.
	machines map[string]*provisionrv1.Machine
	// ends describes how the nodes can be reached, by pool and network. Nodes with the same key share one component, so they are
	// treated as public only if all of them are.
	ends map[[2]string]routes.End
}

func (v *view) newJoinedNetworks(all *vpnNodes) *joinedNetworks {
	if len(all.vpn.GetSpec().GetNetworks()) == 0 {
		return nil
	}
	j := &joinedNetworks{s: v.s, vpn: all.vpn, machines: map[string]*provisionrv1.Machine{}, ends: map[[2]string]routes.End{}}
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

// networkByCIDR returns the name of the network with the given range, or "".
func networkByCIDR(s *state.Snapshot, cidr string) string {
	for n := range s.Networks() {
		if cidr != "" && n.GetSpec().GetCidr() == cidr {
			return n.GetMetadata().GetName()
		}
	}
	return ""
}

// joinedRanges returns the known IPv4 ranges of the networks that a VPN lists, omitting the network named except.
func joinedRanges(s *state.Snapshot, vpn *provisionrv1.Vpn, except string) (ranges []string) {
	for _, name := range vpn.GetSpec().GetNetworks() {
		if p, err := netip.ParsePrefix(s.Network(name).GetSpec().GetCidr()); err == nil && p.Addr().Is4() && name != except {
			ranges = append(ranges, p.String())
		}
	}
	return ranges
}

func listsNetwork(vpn *provisionrv1.Vpn, network string) bool {
	return slices.Contains(vpn.GetSpec().GetNetworks(), network)
}

// networkOf returns the network of a node, or "" for a VpnPeer or if no networks are joined.
func (j *joinedNetworks) networkOf(id string) string {
	if j == nil {
		return ""
	}
	return j.machines[id].GetSpec().GetNetwork()
}

// end returns where w's machines are and whether they have public addresses, as routes.CanConnect needs it.
func (j *joinedNetworks) end(w viewer) routes.End {
	end := j.ends[[2]string{w.pool, w.network}]
	end.At.Network = w.network // It may have no node yet.
	return end
}

// needRelay reports whether a and b are in joined networks but cannot connect directly.
func (j *joinedNetworks) needRelay(a, b viewer) bool {
	return j != nil && routes.Joins(j.vpn, a.network, b.network) && !routes.CanConnect(j.s, j.vpn, j.end(a), j.end(b))
}

// reachableRelays returns the relays that can peer with all the parties in joined networks, or all relays if none can.
func (j *joinedNetworks) reachableRelays(relays []string, parties ...viewer) []string {
	if j == nil {
		return relays
	}
	near := slices.DeleteFunc(slices.Clone(relays), func(id string) bool {
		relay := j.end(viewer{pool: j.machines[id].GetSpec().GetPool(), network: j.networkOf(id)})
		cannotReachRelay := func(w viewer) bool {
			return listsNetwork(j.vpn, w.network) && !routes.CanConnect(j.s, j.vpn, relay, j.end(w))
		}
		return slices.ContainsFunc(parties, cannotReachRelay)
	})
	if len(near) == 0 {
		return relays
	}
	return near
}

// addRoutes fills in n, a node in w's list of peers, with the ranges that are routed through it. If there is no route to the node's
// private endpoint, it substitutes the public endpoint. home is set if the node relays all of w's traffic.
func (j *joinedNetworks) addRoutes(w viewer, n *agentv1.VpnNode, home bool) {
	if j == nil {
		return
	}
	network, status := j.networkOf(n.MachineId), j.machines[n.MachineId].GetStatus()
	joined := routes.Joins(j.vpn, w.network, network)
	switch own, _ := netip.ParseAddr(status.GetAddress()); {
	// The home relay carries the traffic for all other joined networks.
	case home && listsNetwork(j.vpn, w.network):
		n.Joined = joinedRanges(j.s, j.vpn, w.network)
	// Route the node's ordinary address to it if its network is joined to w's, or if w must forward to it as a relay.
	case own.Is4() && (joined || w.isRelay() && listsNetwork(j.vpn, network)):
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
