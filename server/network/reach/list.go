package reach

import (
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Max bounds the rows that [List] returns.
const Max = 10_000

// otherProtocols is the protocol of a row about all those that no rule names.
const otherProtocols = "other"

// otherPools is the source of a row about one or more pools that the caller may not see.
const otherPools = "other pools"

// source is a named origin of connections, with a representative packet.
type source struct {
	name string
	firewall.Packet
}

// List reports which sources can reach which ports of which pools, by evaluating a sample packet from each source against the machines'
// firewall rules and the cloud's. A row says, for example, that pool web can reach TCP port 5432 of pool db through the rule "sql".
//
// sees reports whether the caller may view a pool. Other pools are omitted as destinations, and appear as the source "other pools"
// unless the destination's rules name them. The error has kind NotFound for an unknown pool or source, and Exhausted for more than
// [Max] rows.
func List(s *state.Snapshot, q *provisionrv1.ListReachRequest, sees func(pool string) bool) ([]*provisionrv1.Reach, error) {
	if q.GetTo() != "" && (s.Pool(q.GetTo()) == nil || !sees(q.GetTo())) {
		return nil, errs.New(errs.NotFound, "cannot find pool %q", q.GetTo()).WithHint("`provisionr get pools` lists them")
	}
	var all []*provisionrv1.Reach
	sourceFound := q.GetFrom() == ""
	for pool := range s.Pools() {
		if name := pool.GetMetadata().GetName(); !sees(name) || q.GetTo() != "" && name != q.GetTo() {
			continue
		}
		t, err := targetOf(s, pool)
		if err != nil {
			return nil, err
		}
		var hiddenRows []*provisionrv1.Reach
		for _, from := range t.sources(q.GetFrom()) {
			if t.hides(from, sees) {
				// If the request names a hidden source, it gets no rows, exactly like a source that does not exist.
				if q.GetFrom() == "" {
					hiddenRows = appendNew(hiddenRows, t.reachRows(source{otherPools, from.Packet}, q))
				}
				continue
			}
			sourceFound = true
			all = append(all, t.reachRows(from, q)...)
			if len(all) > Max {
				return nil, errs.New(errs.Exhausted, "the answer has more than %d lines", Max).WithHint("ask about one source or one pool")
			}
		}
		all = append(all, hiddenRows...)
	}
	if !sourceFound {
		return nil, errs.New(errs.NotFound, "cannot find source %q", q.GetFrom()).WithHint("give a pool, a machine, network, vpn, outside, or an address")
	}
	return all, nil
}

// hides reports whether a source is named after a pool that the caller may not see, and that the destination's rules do not name.
func (t *target) hides(from source, sees func(pool string) bool) bool {
	isAddress := from.name != from.Pool && from.name != from.Slot
	if isAddress || sees(from.Pool) {
		return false
	}
	return !slices.ContainsFunc(t.policy, func(r firewall.Rule) bool {
		// Own marks the rules that Provisionr adds itself. Only the user's rules reveal a pool.
		return !r.Own && slices.Contains(r.From, firewall.Source{Kind: firewall.Pool, Name: from.Pool})
	})
}

// appendNew appends the rows that the list does not have yet.
func appendNew(list, rows []*provisionrv1.Reach) []*provisionrv1.Reach {
	for _, row := range rows {
		if !slices.ContainsFunc(list, func(r *provisionrv1.Reach) bool { return proto.Equal(r, row) }) {
			list = append(list, row)
		}
	}
	return list
}

// target is a destination pool.
type target struct {
	name     string
	topology firewall.Topology
	policy   firewall.Policy
	// groups holds the rules of each cloud firewall that is in front of the machines.
	groups [][]firewall.Allow
	// vpn is the range of the pool's Vpn.
	vpn netip.Prefix
}

func targetOf(s *state.Snapshot, pool *provisionrv1.Pool) (*target, error) {
	first := s.NamedPlaces(pool)[0]
	v := currentView(s, pool, first.Provider, s.Network(first.Network))
	f, own, err := v.firewall()
	if err != nil {
		return nil, err
	}
	t := &target{name: pool.GetMetadata().GetName(), topology: v.topology(), policy: f.Policy(own), vpn: vpnRange(s, pool)}
	for _, at := range v.places {
		if spec.Cloud(s.Provider(at.Provider)) {
			t.groups = append(t.groups, GroupOf(s, pool, at.Provider, s.Network(at.Network)).Rules)
		}
	}
	return t, nil
}

// outsideAddresses are documentation addresses (RFC 5737). The first that no rule matches represents the rest of the world.
var outsideAddresses = []string{"198.51.100.1", "203.0.113.1", "192.0.2.1", "198.51.100.254", "203.0.113.254", "192.0.2.254"}

// sources returns all sources, or only those that match wanted.
func (t *target) sources(wanted string) []source {
	if a, err := netip.ParseAddr(wanted); err == nil {
		return []source{{wanted, t.packetFrom(a.Unmap())}}
	}
	// wanted has the form of a slot name, such as web-1.
	if pool, index := firewall.SplitSlot(wanted); index > 0 {
		for _, h := range t.topology.Machines(pool) {
			if h.Slot == wanted {
				return []source{{wanted, t.packetFrom(h.Addresses[0])}}
			}
		}
	}
	ranges := t.ranges()
	var all []source
	for _, p := range t.topology.Peers() {
		if wanted == "" || wanted == p.Name {
			all = append(all, t.poolSources(p, len(ranges) > 0)...)
		}
	}
	unnamed := func(a netip.Addr) bool {
		return !slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Contains(a) }) && t.packetFrom(a).Pool == ""
	}
	// Represent "network" by an address in it that belongs to no machine and that no rule names.
	if t.topology.Network.IsValid() {
		for a, left := t.topology.Network.Addr().Next(), 1024; t.topology.Network.Contains(a) && left > 0; a, left = a.Next(), left-1 {
			if unnamed(a) {
				all = append(all, source{"network", firewall.Packet{From: a}})
				break
			}
		}
	}
	if t.vpn.IsValid() {
		all = append(all, source{"vpn", firewall.Packet{From: t.vpn.Addr().Next(), VPN: true}})
	}
	for _, text := range outsideAddresses {
		if a := netip.MustParseAddr(text); unnamed(a) && !t.topology.InNetwork(a) {
			all = append(all, source{"outside", firewall.Packet{From: a}})
			break
		}
	}
	for _, r := range ranges {
		all = append(all, source{firewall.Source{Kind: firewall.Range, Range: r}.String(), t.packetFrom(r.Addr())})
	}
	return slices.DeleteFunc(all, func(from source) bool { return wanted != "" && wanted != from.name && wanted != from.Pool })
}

// ranges returns the address ranges that the rules mention.
func (t *target) ranges() (all []netip.Prefix) {
	for _, r := range t.policy {
		for _, s := range r.From {
			if s.Kind == firewall.Range && !slices.Contains(all, s.Range) {
				all = append(all, s.Range)
			}
		}
	}
	return all
}

// poolSources returns a pool as one source, or its machines separately if the rules treat them differently.
func (t *target) poolSources(p firewall.Peer, mayDiffer bool) []source {
	mayDiffer = mayDiffer || p.Spread() || slices.ContainsFunc(t.policy, func(r firewall.Rule) bool {
		return slices.ContainsFunc(r.From, func(s firewall.Source) bool { return s.Kind == firewall.Machine })
	})
	whole := source{p.Name, firewall.Packet{Pool: p.Name, From: p.Network.Addr()}}
	var all []source
	for _, h := range t.topology.Machines(p.Name) {
		whole.From = h.Addresses[0]
		all = append(all, source{h.Slot, firewall.Packet{Pool: p.Name, Slot: h.Slot, From: h.Addresses[0]}})
	}
	if !mayDiffer || len(all) < 2 || !t.rulesDistinguish(all) {
		return []source{whole}
	}
	return all
}

// rulesDistinguish reports whether a rule for a single machine, a range or the network matches only some of the sources.
func (t *target) rulesDistinguish(all []source) bool {
	for _, r := range t.policy {
		for _, s := range r.From {
			isUserNetworkRule := s.Kind == firewall.Network && !r.Own
			if s.Kind != firewall.Machine && s.Kind != firewall.Range && !isUserNetworkRule {
				continue
			}
			matches := func(from source) bool {
				if s.Kind == firewall.Network {
					return t.topology.InNetwork(from.From)
				}
				return s.Name == from.Slot && s.Name != "" || s.Range.Contains(from.From)
			}
			if first := matches(all[0]); slices.ContainsFunc(all, func(from source) bool { return matches(from) != first }) {
				return true
			}
		}
	}
	return false
}

// packetFrom returns a packet from an address, attributed to the machine that has it, if any.
func (t *target) packetFrom(a netip.Addr) firewall.Packet {
	for _, p := range t.topology.Peers() {
		for _, h := range t.topology.Machines(p.Name) {
			if slices.Contains(h.Addresses, a) {
				return firewall.Packet{Pool: p.Name, Slot: h.Slot, From: a}
			}
		}
	}
	return firewall.Packet{From: a, VPN: t.vpn.Contains(a)}
}

// reachRows returns a row for each range of ports that is open to a source. If q names a port, it returns that port's row, open or not.
func (t *target) reachRows(from source, q *provisionrv1.ListReachRequest) (all []*provisionrv1.Reach) {
	wanted := q.GetProtocol()
	if wanted == "" && q.GetPort() != 0 {
		wanted = string(firewall.TCP)
	}
	for _, protocol := range t.policy.Protocols() {
		if wanted != "" && wanted != string(protocol) {
			continue
		}
		parts := t.policy.Ports(protocol)
		if port := uint16(q.GetPort()); port != 0 {
			parts = []firewall.Ports{{First: port, Last: port}}
		}
		var last *provisionrv1.Reach
		for _, ports := range parts {
			packet := from.Packet
			packet.Protocol, packet.Port = protocol, ports.First
			rule, decided := t.policy.Decide(t.topology, packet)
			r := &provisionrv1.Reach{
				From: from.name, To: t.name, Protocol: string(protocol), First: uint32(ports.First), Last: uint32(ports.Last),
				Open: decided && !rule.Drop, Rule: rule.Name,
			}
			if !protocol.HasPorts() {
				r.Protocol, r.First, r.Last = protocol.Name(), 0, 0
			}
			if protocol == firewall.All {
				r.Protocol = otherProtocols
			}
			// A cloud firewall must admit the packet too, unless the packet travels inside the VPN tunnel.
			if len(t.groups) > 0 && !packet.VPN {
				r.Cloud = t.cloudVerdict(packet)
				r.Open = r.Open && r.Cloud == "open"
			}
			switch {
			// Omit closed ports, unless the request asks about a specific port.
			case !r.Open && q.GetPort() == 0:
			// These ports directly follow those of the previous row, with the same result: extend that row.
			case last != nil && last.Last+1 == r.First && last.Rule == r.Rule && last.Cloud == r.Cloud:
				last.Last = r.Last
			default:
				all, last = append(all, r), r
			}
		}
	}
	return all
}

// cloudVerdict returns "open" if the groups of all places admit a packet, or else "shut".
func (t *target) cloudVerdict(p firewall.Packet) string {
	for _, group := range t.groups {
		if !slices.ContainsFunc(group, func(a firewall.Allow) bool { return a.Admits(t.topology, p) }) {
			return "shut"
		}
	}
	return "open"
}
