package dnszone

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/dnsserver/zone"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// defaultTTL is the TTL of zones that give none, and of reverse zones, in seconds.
const defaultTTL = 30

// Config supplies the inputs that are not in the state.
type Config struct {
	// Signing provides the keys of zones. Nil means that no zone is signed.
	Signing Signing
}

// MemberHosts returns a server's addresses in the machines' networks, or else the host of its DNS address, or else that of its agent
// address. Host names and unspecified addresses are skipped.
func MemberHosts(m *provisionrv1.Member) []netip.Addr {
	var hosts []netip.Addr
	for _, network := range slices.Sorted(maps.Keys(m.NetworkHosts)) {
		hosts = appendHost(hosts, m.NetworkHosts[network])
	}
	for _, address := range []string{m.DnsAddress, m.AgentAddress} {
		if len(hosts) > 0 {
			break
		}
		if host, _, err := net.SplitHostPort(address); err == nil {
			hosts = appendHost(hosts, host)
		}
	}
	return hosts
}

func appendHost(hosts []netip.Addr, host string) []netip.Addr {
	addr, err := netip.ParseAddr(host)
	if err != nil || addr.IsUnspecified() || slices.Contains(hosts, addr.Unmap()) {
		return hosts
	}
	return append(hosts, addr.Unmap())
}

// buildZoneConfigs returns the configuration of every zone, sorted by origin.
func buildZoneConfigs(s *state.Snapshot, cfg Config) []zone.Config {
	if s.Cluster() == nil {
		return nil
	}
	return newView(s, cfg).zoneConfigs()
}

// newView returns a view of a snapshot, with the layout of the zones and the ready machines of each pool and role. It builds no
// records.
func newView(s *state.Snapshot, cfg Config) *view {
	v := &view{cfg: cfg, layout: newLayout(s, cfg), pools: map[string]*readyGroup{}, roles: map[roleKey]*readyGroup{}}
	v.setSnapshot(s)
	for pool := range s.Pools() {
		v.fillPool(pool)
		for _, role := range RolesOf(pool) {
			key := roleKey{s.ZoneName(pool), role}
			if v.roles[key] == nil {
				v.roles[key] = &readyGroup{}
			}
			v.addReady(v.roles[key], pool)
		}
	}
	return v
}

func (v *view) setSnapshot(s *state.Snapshot) {
	v.s, v.static = s, map[*provisionrv1.Pool]map[string]*provisionrv1.StaticRecord{}
}

// releaseSnapshot drops the snapshot, which would otherwise keep superseded rows in memory.
func (v *view) releaseSnapshot() { v.s, v.static = nil, nil }

func (v *view) fillPool(pool *provisionrv1.Pool) {
	g := &readyGroup{}
	v.addReady(g, pool)
	v.pools[pool.GetMetadata().GetName()] = g
}

func (v *view) fillRole(key roleKey) {
	g := &readyGroup{}
	for pool := range v.s.Pools() {
		if v.s.ZoneName(pool) == key.zone && slices.Contains(RolesOf(pool), key.role) {
			v.addReady(g, pool)
		}
	}
	v.roles[key] = g
}

func (v *view) addReady(g *readyGroup, pool *provisionrv1.Pool) {
	for slot := range v.s.SlotsOf(pool.GetMetadata().GetName()) {
		g.add(slot.GetMetadata().GetName(), poolview.StandingOf(v.s.Machine(slot.GetHolder())))
	}
}

// RolesOf returns the roles of a pool that are valid DNS labels.
func RolesOf(pool *provisionrv1.Pool) []string {
	return slices.DeleteFunc(slices.Clone(pool.GetSpec().GetRoles()), func(role string) bool { return !isLabel(role) })
}

// isLabel reports whether a text is a label of a host name in lower case (RFC 1123 section 2.1).
func isLabel(s string) bool {
	invalid := func(c rune) bool { return c != '-' && !isLowerOrDigit(c) }
	return s != "" && len(s) <= 63 && s == strings.Trim(s, "-") && !strings.ContainsFunc(s, invalid)
}

func isLowerOrDigit(c rune) bool { return 'a' <= c && c <= 'z' || '0' <= c && c <= '9' }

// zoneConfigs builds the configuration of every zone with all its records, sorted by origin.
func (v *view) zoneConfigs() []zone.Config {
	configs := make(map[string]*zone.Config, len(v.layout.zones))
	for name, z := range v.layout.zones {
		c := z.config(Serial(v.s.Cluster()))
		c.Records = v.apexRecords(z)
		configs[name] = &c
	}
	add := func(object string, records func(*origin) []zone.Record) {
		if z := v.layout.objects[object]; z != nil {
			c := configs[z.name]
			c.Records = append(c.Records, records(z)...)
		}
	}
	for z := range v.s.Zones() {
		object := z.GetMetadata().GetName()
		for r := range v.s.Records(object).All() {
			// apexRecords has already added the records of the zone's own name.
			if r.GetName() != apexName {
				add(object, func(z *origin) []zone.Record { return staticData(z.name, r) })
			}
		}
	}
	machines := map[string]int{}
	for pool := range v.s.Pools() {
		machines[v.s.ZoneName(pool)] += int(pool.GetSpec().GetSize())
		for n := range v.s.PoolNames(pool) {
			add(n.Zone, func(z *origin) []zone.Record { return v.poolRecords(z, pool, n.Name) })
		}
	}
	for object, n := range machines {
		if z := v.layout.objects[object]; z != nil {
			// Most machines have an address record and a TXT record.
			configs[z.name].Records = slices.Grow(configs[z.name].Records, 2*n)
		}
	}
	for key := range v.roles {
		add(key.zone, func(z *origin) []zone.Record { return v.roleRecords(z, key.role) })
	}
	pointers := v.addMachineRecords(configs)
	addPTR := func(addr netip.Addr, target string) {
		if z, name := v.layout.pointerName(addr); z != nil {
			if r, err := zone.Named(name, zone.TypePTR, target); err == nil {
				configs[z.name].Records = append(configs[z.name].Records, r)
			}
		}
	}
	for addr, target := range pointers {
		addPTR(addr, target)
	}
	for addr, target := range v.layout.statics.all() {
		// A machine's name takes precedence over a static record with the same address.
		if _, machine := pointers[addr]; !machine {
			addPTR(addr, target)
		}
	}
	out := make([]zone.Config, 0, len(configs))
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		out = append(out, *configs[name])
	}
	return out
}

// addMachineRecords adds the records of all machines' own names. It returns the PTR target of each address: the first name that has it.
func (v *view) addMachineRecords(configs map[string]*zone.Config) map[netip.Addr]string {
	pointers := make(map[netip.Addr]string, v.s.MachineCount())
	for slot := range v.s.Slots() {
		z := v.zoneOf(slot)
		if z == nil {
			continue
		}
		c := configs[z.name]
		first := len(c.Records)
		c.Records = v.appendSlot(c.Records, slot)
		for _, r := range c.Records[first:] {
			addr, ok := netip.AddrFromSlice(r.Data)
			isAddress := r.Type == zone.TypeA || r.Type == zone.TypeAAAA
			if !ok || !isAddress {
				continue
			}
			if _, taken := pointers[addr]; !taken {
				pointers[addr] = slot.GetFqdn()
			}
		}
	}
	return pointers
}

// zoneOf returns the zone of a slot's name, or nil if the zone was deleted.
func (v *view) zoneOf(slot *provisionrv1.Slot) *origin {
	_, domain, _ := strings.Cut(slot.GetFqdn(), ".")
	// A zone without a Zone object is an automatic reverse zone, which has no slot names.
	if z := v.layout.zones[domain]; z != nil && z.object != "" {
		return z
	}
	return nil
}

// Serial returns the SOA serial of a cluster's zones. It may wrap around, as RFC 1982 allows.
func Serial(c *provisionrv1.Cluster) uint32 { return c.GetSerialBase() + uint32(c.GetZoneIndex()) }

// Addresses returns the addresses reserved for a machine, or else the address that its provider reports. A nil or gone machine has
// none.
func Addresses(s *state.Snapshot, m *provisionrv1.Machine) []netip.Addr {
	if m == nil || m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return nil
	}
	var addrs []netip.Addr
	for claim := range s.ClaimsOf(m.GetMetadata().GetName()) {
		addrs = appendHost(addrs, claim.GetAddress())
	}
	if len(addrs) == 0 {
		addrs = appendHost(addrs, m.GetStatus().GetAddress())
	}
	return addrs
}

// FirstAddress returns the first of a machine's [Addresses] as text, or "".
func FirstAddress(s *state.Snapshot, m *provisionrv1.Machine) string {
	if addresses := Addresses(s, m); len(addresses) > 0 {
		return addresses[0].String()
	}
	return ""
}
