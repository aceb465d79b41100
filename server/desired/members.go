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

// chunks returns a pool's encoded membership and readiness. Empty slots are included, because templates depend only on the names.
func (v *view) chunks(pool string) ([]part, error) {
	if known, ok := v.members[pool]; ok {
		return known, nil
	}
	var parts []part
	chunk, ready, number := &agentv1.MemberChunk{Pool: pool}, &agentv1.MemberChunk{Pool: pool}, uint32(0)
	flush := func() error {
		place := pool + "/" + strconv.FormatUint(uint64(number), 10)
		for prefix, c := range map[string]*agentv1.MemberChunk{"members/": chunk, readyPrefix: ready} {
			if len(c.Members) == 0 {
				continue
			}
			p, err := encodeChunk(prefix+place, c)
			if err != nil {
				return err
			}
			parts = append(parts, p)
			c.Members = nil
		}
		return nil
	}
	of := v.s.Pool(pool)
	for slot := range v.s.SlotsOf(pool) {
		if n := (slot.GetIndex() - 1) / chunkSize; n != number {
			if err := flush(); err != nil {
				return nil, err
			}
			number = n
		}
		m := v.s.Machine(slot.GetHolder())
		member := v.member(slot, m)
		member.Leaving = !state.IsMember(of, slot.GetIndex()) && v.s.FeatureLevel() >= state.LevelProven
		chunk.Members = append(chunk.Members, member)
		if poolview.Serves(m) {
			ready.Members = append(ready.Members, &agentv1.Member{Index: slot.GetIndex()})
		}
	}
	if err := flush(); err != nil {
		return nil, err
	}
	v.members[pool] = parts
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

func (v *view) member(slot *provisionrv1.Slot, m *provisionrv1.Machine) *agentv1.Member {
	out := &agentv1.Member{
		Name: slot.GetMetadata().GetName(), Fqdn: slot.GetFqdn(), Index: slot.GetIndex(), MachineId: slot.GetHolder(),
	}
	if addrs := dnszone.Addresses(v.s, m); len(addrs) > 0 {
		out.Address = addrs[0].String()
		for _, addr := range addrs[1:] {
			out.FurtherAddresses = append(out.FurtherAddresses, addr.String())
		}
	}
	// In a mesh, the vpn component carries the address.
	if vpn := m.GetStatus().GetVpn(); vpn != "" && m.GetStatus().GetFacts().GetVpnPublicKey() != "" && !v.vpnNodes(vpn).mesh {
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
