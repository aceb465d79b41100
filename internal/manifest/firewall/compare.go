package firewall

import (
	"cmp"
	"maps"
	"math/big"
	"net/netip"
	"slices"
)

// Side is one side of a comparison: a policy, and the pools and networks that its rules refer to.
type Side struct {
	Policy Policy
	World  Topology
	// VPN is the range of the pool's VPN, or the zero Prefix without one.
	VPN netip.Prefix
}

// Traffic is a set of connections with one source.
type Traffic struct {
	Protocol Protocol
	// Ports is the whole range for a protocol without ports.
	Ports []Ports
	// Source has the kind Any, Range, Pool, Machine or VPN.
	Source Source
}

// Gained returns the traffic that the policy to admits and the policy from does not. Swap the arguments to get the lost traffic. It
// compares only the effect of the rules, not their names, order or spelling.
//
// Each connection is listed once, under the widest source that gains it. For example, if a rule for 10.0.0.0/8 becomes a rule for any,
// the source is Any although 10.0.0.0/8 gains nothing. A pool is listed only for traffic that is not already listed for its address
// range.
//
// ok is false if the policies are too large to compare, with thousands of both sources and ports.
func Gained(from, to Side) (gained []Traffic, ok bool) {
	both := slices.Concat(from.Policy, to.Policy)
	for _, protocol := range both.Protocols() {
		c := comparison{protocol: protocol, parts: both.Ports(protocol)}
		c.from, c.to = c.compile(from), c.compile(to)
		senders := c.senders()
		ranges := c.ranges(senders)
		if (1+len(senders))*len(ranges)*(1+len(c.parts)/64) > maxWork {
			return nil, false
		}
		gained = append(gained, c.gained(senders, ranges)...)
	}
	return gained, true
}

// maxWork bounds the combinations of sender, range and 64 port ranges, to about a quarter of a second.
const maxWork = 500_000

// comparison compares two policies for one protocol. parts divides all ports into ranges that every rule treats uniformly. A set of
// ports is a bit set with one bit for each part.
type comparison struct {
	protocol Protocol
	parts    []Ports
	from, to compiled
}

// compiled has the ports that a policy allows and drops by source. All sources are ranges, pools, machines or the VPN.
type compiled struct {
	Side
	bySource map[Source]portSets
}

type portSets struct{ allow, drop *big.Int }

func (v portSets) with(other portSets) portSets {
	return portSets{union(v.allow, other.allow), union(v.drop, other.drop)}
}

// admitted returns the allowed ports minus the dropped ones. That is correct because drop rules come first in a [Policy].
func (v portSets) admitted() *big.Int { return minus(v.allow, v.drop) }

// noPorts is the empty set. A nil set is empty too. Sets are immutable, so they can be shared.
var noPorts = new(big.Int)

func union(a, b *big.Int) *big.Int {
	if a == nil || b == nil {
		return cmp.Or(a, b, noPorts) // The sources of a rule share its set.
	}
	return new(big.Int).Or(a, b)
}

func minus(a, b *big.Int) *big.Int {
	return new(big.Int).AndNot(cmp.Or(a, noPorts), cmp.Or(b, noPorts))
}

func (c *comparison) compile(side Side) compiled {
	out := compiled{side, map[Source]portSets{}}
	for _, r := range side.Policy {
		if !r.Protocol.includes(c.protocol) {
			continue
		}
		v := portSets{allow: c.portSet(r.Ports)}
		if r.Drop {
			v = portSets{drop: v.allow}
		}
		for _, written := range r.From {
			for _, s := range side.expand(written) {
				out.bySource[s] = out.bySource[s].with(v)
			}
		}
	}
	return out
}

// portSet converts a rule's ports to a bit set. An empty list means all ports.
func (c *comparison) portSet(ports []Ports) *big.Int {
	if len(ports) == 0 {
		ports = []Ports{AllPorts}
	}
	part := func(port uint16) uint {
		i, _ := slices.BinarySearchFunc(c.parts, port, func(p Ports, port uint16) int { return cmp.Compare(p.Last, port) })
		return uint(i)
	}
	set, one := new(big.Int), big.NewInt(1)
	for _, p := range ports {
		// 2^(last+1) - 2^first has the bits from first to last set.
		high, low := new(big.Int).Lsh(one, part(p.Last)+1), new(big.Int).Lsh(one, part(p.First))
		set.Or(set, new(big.Int).Sub(high, low))
	}
	return set
}

// expand resolves a source into ranges, pools, machines or the VPN.
func (s Side) expand(written Source) (all []Source) {
	switch written.Kind {
	case Any:
		return []Source{rangeSource(everywhere4), rangeSource(everywhere6)}
	case Network:
		for _, network := range s.World.Networks() {
			all = append(all, rangeSource(network))
		}
	case Self, Pool, Role:
		for _, p := range s.World.pools(written) {
			all = append(all, Source{Kind: Pool, Name: p.Name})
		}
	case VPN:
		if s.VPN.IsValid() {
			all = append(all, written)
		}
	default:
		all = append(all, written)
	}
	return all
}

func rangeSource(p netip.Prefix) Source { return Source{Kind: Range, Range: p} }

// region is an address range minus the smaller ranges inside it that the comparison uses. The rules treat all its addresses alike.
type region struct {
	netip.Prefix
	// from and to combine each policy's rules for this range and the enclosing ranges.
	from, to portSets
	// listed are the ports that the result already lists for this range or an enclosing one.
	listed *big.Int
}

// gained returns the newly admitted traffic, first by address range and then by sender (a pool, a machine or the VPN). It visits nested
// ranges from the outside in, with a stack of the enclosing ranges.
func (c *comparison) gained(senders []Source, ranges []netip.Prefix) (all []Traffic) {
	list := func(s Source, ports *big.Int) {
		if ports.Sign() != 0 {
			all = append(all, Traffic{Protocol: c.protocol, Ports: c.portsOf(ports), Source: s})
		}
	}
	var regions, enclosing []region
	for i, p := range ranges {
		for len(enclosing) > 0 && !enclosing[len(enclosing)-1].Overlaps(p) {
			enclosing = enclosing[:len(enclosing)-1]
		}
		var r region
		if len(enclosing) > 0 {
			r = enclosing[len(enclosing)-1]
		}
		r.Prefix = p
		r.from = r.from.with(c.from.bySource[rangeSource(p)])
		r.to = r.to.with(c.to.bySource[rangeSource(p)])
		// A range that its subranges cover entirely has no addresses of its own to report.
		if !coveredBySubranges(p, ranges[i+1:]) {
			ports := minus(minus(r.to.admitted(), r.from.admitted()), r.listed)
			list(rangeSource(p), ports)
			r.listed = union(r.listed, ports)
			regions = append(regions, r)
		}
		enclosing = append(enclosing, r)
	}
	all = joinFamilies(all)
	for _, s := range senders {
		ports := c.gainedBy(s, regions)
		// Do not repeat for a machine the ports that its whole pool gains.
		if s.Kind == Machine {
			ports = minus(ports, c.gainedBy(poolOf(s), regions))
		}
		list(s, ports)
	}
	return all
}

// senders returns the sources other than ranges that either policy mentions, in a fixed order.
func (c *comparison) senders() []Source {
	all := slices.Concat(slices.Collect(maps.Keys(c.from.bySource)), slices.Collect(maps.Keys(c.to.bySource)))
	all = slices.DeleteFunc(all, func(s Source) bool { return s.Kind == Range })
	slices.SortFunc(all, func(a, b Source) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return slices.Compact(all)
}

// ranges returns the address ranges that the policies mention or that contain the senders. Each is followed by the ranges inside it.
func (c *comparison) ranges(senders []Source) []netip.Prefix {
	all := slices.Clone(everywhere)
	for _, side := range []compiled{c.from, c.to} {
		for s := range side.bySource {
			all = append(all, s.Range)
		}
	}
	for _, s := range senders {
		all = append(all, c.senderRange(s))
	}
	all = slices.DeleteFunc(all, func(p netip.Prefix) bool { return !p.IsValid() })
	slices.SortFunc(all, func(a, b netip.Prefix) int { return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits()) })
	return slices.Compact(all)
}

// coveredBySubranges reports whether p is entirely covered by its subranges, which are at the start of next.
func coveredBySubranges(p netip.Prefix, next []netip.Prefix) bool {
	end := slices.IndexFunc(next, func(q netip.Prefix) bool { return !q.Overlaps(p) })
	if end >= 0 {
		next = next[:end]
	}
	return len(subtractRanges(p, next)) == 0
}

// senderRange returns the range of a sender's addresses, or the zero Prefix if it may have any.
func (c *comparison) senderRange(s Source) netip.Prefix {
	if s.Kind == VPN {
		return cmp.Or(c.to.VPN, c.from.VPN)
	}
	// A pool that is spread over several networks has no single range.
	if p, _ := c.to.World.Peer(poolOf(s).Name); !p.Spread() {
		return p.Network
	}
	return netip.Prefix{}
}

// poolOf returns the pool of a machine, and any other source itself.
func poolOf(s Source) Source {
	if s.Kind != Machine {
		return s
	}
	pool, _ := SplitSlot(s.Name)
	return Source{Kind: Pool, Name: pool}
}

// gainedBy returns the ports that a sender gains at any of its possible addresses, except for ports already listed for those addresses.
func (c *comparison) gainedBy(s Source, regions []region) *big.Int {
	from, to := c.from.bySource[s].with(c.from.bySource[poolOf(s)]), c.to.bySource[s].with(c.to.bySource[poolOf(s)])
	home, ports := c.senderRange(s), noPorts
	for _, r := range regions {
		withinHome := home.Bits() <= r.Bits() && home.Overlaps(r.Prefix)
		if !home.IsValid() || withinHome {
			gained := minus(to.with(r.to).admitted(), from.with(r.from).admitted())
			ports = union(ports, minus(gained, r.listed))
		}
	}
	return ports
}

// portsOf returns a set as ranges that do not touch.
func (c *comparison) portsOf(set *big.Int) (ports []Ports) {
	for i, p := range c.parts {
		switch n := len(ports); {
		// This part is not in the set.
		case set.Bit(i) == 0:
		case n > 0 && ports[n-1].Last+1 == p.First:
			ports[n-1].Last = p.Last
		default:
			ports = append(ports, p)
		}
	}
	return ports
}

// joinFamilies replaces equal entries for all of IPv4 and all of IPv6 by one for any.
func joinFamilies(all []Traffic) []Traffic {
	v6 := slices.IndexFunc(all, func(t Traffic) bool { return t.Source.Range == everywhere6 })
	// The entries are sorted by range, so an entry for all of IPv4 can only be the first.
	if v6 <= 0 || all[0].Source.Range != everywhere4 || !slices.Equal(all[0].Ports, all[v6].Ports) {
		return all
	}
	all[0].Source = Source{Kind: Any}
	return slices.Delete(all, v6, v6+1)
}
