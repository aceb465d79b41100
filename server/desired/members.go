package desired

import (
	"net"
	"net/netip"
	"strconv"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/dnszone"
	"github.com/provisionr/provisionr/server/poolview"
	"github.com/provisionr/provisionr/server/state"
)

// chunkSize is the number of slots in one membership chunk. When a machine changes, its peers fetch only that chunk.
const chunkSize = 256

// readyPrefix begins the names of components that say which members are ready. They are sent to agents, but left out of Desired.hash:
// readiness requires no change on a machine, and with it in the hash each machine that becomes ready would make all its peers converge,
// report and be evaluated again.
const readyPrefix = "ready/"

// chunkKey identifies a chunk.
type chunkKey struct {
	pool   string
	number uint32
}

func chunkOf(pool string, index uint32) chunkKey { return chunkKey{pool, (index - 1) / chunkSize} }

// membership holds the encoded chunks of a pool that are valid. all joins them, and is nil while one is missing.
type membership struct {
	chunks map[chunkKey][]part
	all    []part
}

// chunks returns a pool's encoded membership and readiness. Empty slots are included, because templates depend only on the names.
func (v *view) chunks(pool string) ([]part, error) {
	known := v.members[pool]
	if known == nil {
		known = &membership{chunks: map[chunkKey][]part{}}
	}
	if known.all != nil {
		return known.all, nil
	}
	missing := map[chunkKey][]*provisionrv1.Slot{}
	for slot := range v.s.SlotsOf(pool) {
		if key := chunkOf(pool, slot.GetIndex()); known.chunks[key] == nil {
			missing[key] = append(missing[key], slot)
		}
	}
	for key, slots := range missing {
		parts, err := v.chunk(key, slots)
		if err != nil {
			return nil, err
		}
		known.chunks[key], v.members[pool] = parts, known
	}
	for _, parts := range known.chunks {
		known.all = append(known.all, parts...)
	}
	return known.all, nil
}

// chunk encodes the membership of a chunk's slots, and their readiness if any is ready.
func (v *view) chunk(key chunkKey, slots []*provisionrv1.Slot) ([]part, error) {
	members, ready := &agentv1.MemberChunk{Pool: key.pool}, &agentv1.MemberChunk{Pool: key.pool}
	pool, tellsLeaving := v.s.Pool(key.pool), v.s.FeatureLevel() >= state.LevelProven
	for _, slot := range slots {
		m := v.s.Machine(slot.GetHolder())
		member := memberOf(v.s, m)
		member.Name, member.Fqdn = slot.GetMetadata().GetName(), slot.GetFqdn()
		member.Index, member.MachineId = slot.GetIndex(), slot.GetHolder()
		member.Leaving = tellsLeaving && !state.IsMember(pool, slot.GetIndex())
		// In a mesh, the vpn component carries the address.
		if member.VpnAddress != "" && v.vpnNodes(m.GetStatus().GetVpn()).mesh {
			member.VpnAddress = ""
		}
		members.Members = append(members.Members, member)
		if poolview.Serves(m) {
			ready.Members = append(ready.Members, &agentv1.Member{Index: slot.GetIndex()})
		}
	}
	var parts []part
	for prefix, c := range map[string]*agentv1.MemberChunk{"members/": members, readyPrefix: ready} {
		if len(c.Members) == 0 {
			continue
		}
		p, err := encodeChunk(prefix+key.pool+"/"+strconv.FormatUint(uint64(key.number), 10), c)
		if err != nil {
			return nil, err
		}
		parts = append(parts, p)
	}
	return parts, nil
}

// encodeChunk encodes a chunk, and then clears its secondary addresses to compute the hash that counts for convergence. They only affect
// DNS answers, and builds without them must arrive at the same hash.
func encodeChunk(name string, c *agentv1.MemberChunk) (part, error) {
	whole, err := encode(name, c)
	if err != nil {
		return part{}, err
	}
	further := false
	for _, m := range c.GetMembers() {
		further = further || len(m.GetFurtherAddresses()) > 0
		m.FurtherAddresses = nil
	}
	if !further {
		return whole, nil
	}
	bare, err := encode(name, c)
	whole.convergeHash = bare.ref.GetHash()
	return whole, err
}

// memberOf returns the fields of a member that come from the slot's holder, which may be nil.
func memberOf(s *state.Snapshot, m *provisionrv1.Machine) *agentv1.Member {
	out := &agentv1.Member{}
	if addrs := dnszone.Addresses(s, m); len(addrs) > 0 {
		out.Address = addrs[0].String()
		for _, addr := range addrs[1:] {
			out.FurtherAddresses = append(out.FurtherAddresses, addr.String())
		}
	}
	if m.GetStatus().GetVpn() != "" && m.GetStatus().GetFacts().GetVpnPublicKey() != "" {
		out.VpnAddress = m.GetStatus().GetVpnAddress()
	}
	return out
}

// dnsServers returns host:port of every member's DNS server, as reachable from a network, in order of member.
func (v *view) dnsServers(network string) []string {
	if known, ok := v.servers[network]; ok {
		return known
	}
	var servers []string
	for m := range v.s.Members() {
		_, port, err := net.SplitHostPort(m.GetDnsAddress())
		if err != nil {
			port = "53"
		}
		// A host name would not work, because the machine resolves names through these servers.
		for _, host := range []string{m.GetNetworkHosts()[network], hostOf(m.GetDnsAddress()), hostOf(m.GetAgentAddress())} {
			if addr, err := netip.ParseAddr(host); err == nil && !addr.IsUnspecified() {
				servers = append(servers, net.JoinHostPort(addr.String(), port))
				break
			}
		}
	}
	v.servers[network] = servers
	return servers
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // It is empty on error.
	return host
}
