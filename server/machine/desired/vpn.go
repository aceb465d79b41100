package desired

import (
	"cmp"
	"hash/fnv"
	"net"
	"slices"
	"strconv"

	"github.com/provisionr/provisionr/internal/machine/roster"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// peerParty prefixes the name of a VpnPeer, so that it cannot collide with a pool's.
const peerParty = "peer/"

// vpnNodes lists all nodes of one WireGuard VPN: machines, and VpnPeers (devices that Provisionr does not manage). Each node's peer
// list is derived from it.
type vpnNodes struct {
	vpn *provisionrv1.Vpn
	// nodes are the machines by pool and index, then the VpnPeers by name. seenBy adds the fields that depend on the viewer.
	nodes []*agentv1.VpnNode
	// relays and gateways are the ids of the usable machines in each role.
	relays, gateways []string
	// mesh means that all machines may peer directly. Otherwise each non-relay node sends all traffic through its home relay, so only
	// relays need an update when a machine joins.
	mesh bool
	// joined is nil unless the VPN joins networks.
	joined *joinedNetworks
}

// viewer is the party whose configuration is being compiled: a pool, or a VpnPeer, which counts as behind NAT.
type viewer struct {
	pool, peer string
	// network is set only if the VPN joins networks.
	network                   string
	relay, gateway, behindNAT bool
}

func (w viewer) isRelay() bool { return w.relay && !w.behindNAT }

func (w viewer) party() string {
	if w.peer != "" {
		return peerParty + w.peer
	}
	return w.pool
}

// VpnNodes returns a VPN's nodes as a VpnPeer sees them, or nil if there is no such VPN. Nodes without Via are its direct peers.
func VpnNodes(s *state.Snapshot, vpn, peer string) []*agentv1.VpnNode {
	v := &view{s: s}
	if s.Vpn(vpn) == nil {
		return nil
	}
	return v.listVpnNodes(vpn).seenBy(viewer{peer: peer, behindNAT: true})
}

// usualMTU is the network MTU of the clouds where it is below 1,500 (Google's "Maximum transmission unit", Neutron's Geneve networks
// under OVN, Hetzner's "Networks FAQ").
var usualMTU = map[string]uint32{"gce": 1460, "openstack": 1442, "hetzner": 1450}

// VpnPeerMTU returns the MTU of a VpnPeer: the VPN's, or less if the network of one of its machines cannot carry that. Agents look at
// their interfaces, but servers know only the manifest and the cloud.
func VpnPeerMTU(s *state.Snapshot, vpn string) uint32 {
	const overhead, least = 80, 1280 // WireGuard's overhead over IPv6, and IPv6's minimum MTU
	mtu := cmp.Or(s.VpnInForce(vpn).GetSpec().GetMtu(), state.DefaultVpnMTU)
	for m := range s.VpnMachines(vpn) {
		kind := spec.ProviderKind(s.Provider(m.GetSpec().GetProvider()))
		if outer := cmp.Or(s.PoolOf(m).GetSpec().GetNetworking().GetMtu(), usualMTU[kind]); outer > 0 {
			mtu = min(mtu, max(least, outer-overhead))
		}
	}
	return mtu
}

// vpnMember returns a machine's VPN settings, or nil if its pool has no VPN.
func (v *view) vpnMember(m *provisionrv1.Machine, pool *provisionrv1.Pool) *agentv1.VpnMember {
	p := pool.GetSpec().GetVpn()
	vpn := v.s.VpnInForce(p.GetName())
	if vpn == nil {
		return nil
	}
	spec := vpn.GetSpec()
	c := &agentv1.VpnMember{
		Name: p.GetName(), Cidr: spec.GetCidr(), Port: cmp.Or(spec.GetPort(), state.DefaultVpnPort), Mtu: cmp.Or(spec.GetMtu(), state.DefaultVpnMTU),
		Gateway: p.GetGateway(), Relay: p.GetRelay(), BehindNat: p.GetBehindNat(), Routes: spec.GetRoutes(),
	}
	if network := m.GetSpec().GetNetwork(); listsNetwork(vpn, network) {
		c.Joined = joinedRanges(v.s, vpn, network)
	}
	if p.GetRelay() {
		c.Relayed = joinedRanges(v.s, vpn, "")
	}
	if m.GetStatus().GetVpn() == p.GetName() {
		c.Address = m.GetStatus().GetVpnAddress()
	}
	return c
}

// vpn returns the encoded "vpn" component for the machines of a pool that are in the network with the given range.
func (v *view) vpn(pool *provisionrv1.Pool, cidr string) (roster.Part, error) {
	name, spec := pool.GetMetadata().GetName(), pool.GetSpec().GetVpn()
	key := name + "/" + strconv.FormatUint(pool.GetMetadata().GetGeneration(), 10) + "/" + cidr
	if known, ok := v.vpns[key]; ok {
		return known, nil
	}
	all, w := v.vpnNodes(spec.GetName()), viewer{pool: name, relay: spec.GetRelay(), gateway: spec.GetGateway(), behindNAT: spec.GetBehindNat()}
	if all.joined != nil {
		w.network = networkByCIDR(v.s, cidr)
	}
	encoded, err := roster.Encode("vpn", &agentv1.VpnComponent{Nodes: all.seenBy(w)})
	if err == nil {
		v.vpns[key] = encoded
	}
	return encoded, err
}

// vpnNodes returns the cached result of listVpnNodes.
func (v *view) vpnNodes(name string) *vpnNodes {
	all, ok := v.nodes[name]
	if !ok {
		all = v.listVpnNodes(name)
		v.nodes[name] = all
	}
	return all
}

// listVpnNodes lists the nodes of a VPN that have a key and an address.
func (v *view) listVpnNodes(name string) *vpnNodes {
	all := &vpnNodes{vpn: v.s.VpnInForce(name)}
	machines := slices.SortedFunc(v.s.VpnMachines(name), func(a, b *provisionrv1.Machine) int {
		return cmp.Or(cmp.Compare(a.GetSpec().GetPool(), b.GetSpec().GetPool()), cmp.Compare(a.GetSpec().GetIndex(), b.GetSpec().GetIndex()),
			cmp.Compare(a.GetMetadata().GetName(), b.GetMetadata().GetName()))
	})
	for _, m := range machines {
		node := v.vpnNode(m)
		if node == nil {
			continue
		}
		if node.Relay {
			all.relays = append(all.relays, node.MachineId)
		}
		if node.Gateway {
			all.gateways = append(all.gateways, node.MachineId)
		}
		all.nodes = append(all.nodes, node)
	}
	all.relays, all.gateways = v.preferReliable(all.relays), v.preferReliable(all.gateways)
	all.mesh = len(all.nodes) <= int(cmp.Or(all.vpn.GetSpec().GetMeshLimit(), state.DefaultVpnMeshLimit)) || len(all.relays) == 0
	all.joined = v.newJoinedNetworks(all)
	for p := range v.s.VpnPeersOf(name) {
		all.nodes = append(all.nodes, &agentv1.VpnNode{
			Name: p.GetMetadata().GetName(), PublicKey: p.GetSpec().GetPublicKey(), Address: p.GetAddress(), Routes: p.GetSpec().GetRoutes(), BehindNat: true,
		})
	}
	return all
}

// vpnNode returns a machine as a node of its VPN, or nil if the machine is not a usable node.
func (v *view) vpnNode(m *provisionrv1.Machine) *agentv1.VpnNode {
	status := m.GetStatus()
	if status.GetVpnAddress() == "" || status.GetFacts().GetVpnPublicKey() == "" {
		return nil
	}
	p := v.vpnOf(m)
	// The key of a quarantined machine may be compromised.
	if status.GetPhase() == provisionrv1.Phase_PHASE_GONE || status.GetQuarantined() != "" || p.GetName() != status.GetVpn() {
		return nil
	}
	node := &agentv1.VpnNode{
		Name: m.GetSpec().GetSlot(), MachineId: m.GetMetadata().GetName(), Pool: m.GetSpec().GetPool(),
		PublicKey: status.GetFacts().GetVpnPublicKey(), Address: status.GetVpnAddress(),
		Gateway: p.GetGateway(), Relay: p.GetRelay() && !p.GetBehindNat(), BehindNat: p.GetBehindNat(),
	}
	if address := dnszone.FirstAddress(v.s, m); address != "" && !node.BehindNat {
		port := cmp.Or(v.s.VpnInForce(p.GetName()).GetSpec().GetPort(), state.DefaultVpnPort)
		node.Endpoint = net.JoinHostPort(address, strconv.FormatUint(uint64(port), 10))
	}
	return node
}

// vpnOf returns the VPN settings of the machine's generation.
func (v *view) vpnOf(m *provisionrv1.Machine) *provisionrv1.PoolVpn {
	return v.poolOf(m).GetSpec().GetVpn()
}

// preferReliable returns the machines among ids for which isReliable is true, or all of them if there is none.
func (v *view) preferReliable(ids []string) []string {
	staying := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !isReliable(v.s.Machine(id)) })
	if len(staying) == 0 {
		return ids
	}
	return staying
}

// isReliable reports whether a machine is not unreachable, failed or being removed.
func isReliable(m *provisionrv1.Machine) bool {
	switch m.GetStatus().GetPhase() {
	case provisionrv1.Phase_PHASE_UNREACHABLE, provisionrv1.Phase_PHASE_DRAINING, provisionrv1.Phase_PHASE_TERMINATING,
		provisionrv1.Phase_PHASE_FAILED:
		return false
	}
	return true
}

// seenBy returns the nodes with the relays and routes for one viewer. Both ends of a pair get the same relay. All viewers except gateways
// route through the same gateway, because WireGuard allows one peer per address and replies must take the same path.
func (a *vpnNodes) seenBy(w viewer) []*agentv1.VpnNode {
	gateway := ""
	if !w.gateway {
		gateway = pickByHash(a.gateways, a.vpn.GetMetadata().GetName())
	}
	home := ""
	if !a.mesh && !w.isRelay() {
		home = pickByHash(a.joined.reachableRelays(a.relays, w), w.party())
	}
	var nodes []*agentv1.VpnNode
	for _, n := range a.nodes {
		routes, via := n.Routes, ""
		if n.MachineId != "" && n.MachineId == gateway {
			routes = a.vpn.GetSpec().GetRoutes()
		}
		switch {
		// The viewer has no home relay, because the VPN is a mesh or the viewer is a relay itself.
		case home == "":
			via = a.via(w, n)
		// The home relay gets the route to the VPN's whole range.
		case n.MachineId == home:
			routes = append([]string{a.vpn.GetSpec().GetCidr()}, routes...)
		// The node has no extra routes, or is the viewing VpnPeer itself. Only VpnPeers have no MachineId.
		case len(routes) == 0 || n.MachineId == "" && n.Name == w.peer:
			continue // The home relay's route covers it.
		default:
			via = home
		}
		node := &agentv1.VpnNode{
			Name: n.Name, MachineId: n.MachineId, Pool: n.Pool, PublicKey: n.PublicKey, Endpoint: n.Endpoint, Address: n.Address, Routes: routes,
			Gateway: n.Gateway, Relay: n.Relay, BehindNat: n.BehindNat, Via: via,
		}
		a.joined.addRoutes(w, node, home != "" && n.MachineId == home)
		nodes = append(nodes, node)
	}
	return nodes
}

// via returns the relay between a node and a viewer (a relay or a mesh member), or "" if they peer directly. The node's home relay gets
// its own id, which also means a direct peer.
func (a *vpnNodes) via(w viewer, n *agentv1.VpnNode) string {
	other := viewer{pool: n.Pool, network: a.joined.networkOf(n.MachineId), behindNAT: n.BehindNat}
	if n.MachineId == "" {
		other.peer = n.Name
	}
	switch {
	// The two cannot connect directly. Sorting their names makes both ends pick the same relay.
	case a.mesh && (w.behindNAT && other.behindNAT || a.joined.needRelay(w, other)):
		first, second := min(w.party(), other.party()), max(w.party(), other.party())
		return pickByHash(a.joined.reachableRelays(a.relays, w, other), first+"\x00"+second)
	// The viewer is a relay, and reaches an ordinary node through that node's home relay.
	case !a.mesh && !n.Relay:
		return pickByHash(a.joined.reachableRelays(a.relays, other), other.party())
	}
	return ""
}

// pickByHash picks a machine by rendezvous hashing, so that removing one reassigns only its own share.
func pickByHash(ids []string, key string) string {
	best, most := "", uint64(0)
	for _, id := range ids {
		h := fnv.New64a()
		h.Write([]byte(key + "\x00" + id))
		if sum := mix(h.Sum64()); best == "" || sum > most {
			best, most = id, sum
		}
	}
	return best
}

// mix is the finalizer of MurmurHash3. FNV alone spreads its last input bytes poorly.
func mix(x uint64) uint64 {
	x = (x ^ x>>33) * 0xff51afd7ed558ccd
	x = (x ^ x>>33) * 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
