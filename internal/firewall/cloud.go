package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Allow is a rule of a cloud firewall group. It admits a protocol and port range from one source.
type Allow struct {
	Protocol Protocol
	// Ports is zero for protocols without ports.
	Ports Ports
	// From is the source range. It is unset if the source is the group of Pool.
	From netip.Prefix
	Pool string
}

// Admits reports whether the rule lets a packet in.
func (a Allow) Admits(w World, p Packet) bool {
	protocol := a.Protocol
	if protocol == ICMP6 {
		protocol = ICMP
	}
	if protocol != All && protocol != p.Protocol || a.Ports != (Ports{}) && !a.Ports.Contains(p.Port) {
		return false
	}
	if a.Pool == "" {
		return a.From.Contains(p.From)
	}
	return a.Pool == p.Pool || p.Pool == "" && slices.Contains(w.addresses(a.Pool), p.From)
}

// Cloud returns the rules of the pool's cloud firewall group, in a fixed order and without duplicates. It also describes the traffic that
// the group blocks although the host firewall would admit it. A cloud does not see traffic inside a VPN.
func (f Firewall) Cloud(own Own, w World) (rules []Allow, blocked []string) {
	g := group{w: w, own: own, seen: map[Allow]bool{}}
	// The group admits the canary port from the pool, so that peers can prove that the host firewall drops it.
	policy := f.policy(own, nil, []Rule{canary([]Source{{Kind: Self}}, false), canary(anyone, true)})
	for i, r := range policy {
		if r.Drop {
			continue
		}
		var drops []Rule
		for _, d := range policy[:i] {
			if d.Drop && d.Protocol == r.Protocol {
				drops = append(drops, d)
			}
		}
		if len(r.Ports) == 0 {
			g.allow(r, Ports{})
		}
		for _, ports := range r.Ports {
			for _, part := range split(ports, drops) {
				g.allowExcept(r, part, slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return !covers(d.Ports, part) }))
			}
		}
	}
	return mergeAdjacent(g.rules), g.blocked
}

// group collects the rules of a pool's group.
type group struct {
	w       World
	own     Own
	rules   []Allow
	blocked []string
	seen    map[Allow]bool
}

func (g *group) add(a Allow) {
	if !g.seen[a] {
		g.seen[a] = true
		g.rules = append(g.rules, a)
	}
}

func (g *group) addRange(r Rule, ports Ports, from netip.Prefix) {
	protocol := r.Protocol
	if protocol == ICMP && from.Addr().Is6() {
		protocol = ICMP6
	}
	g.add(Allow{Protocol: protocol, Ports: ports, From: from})
}

// ICMP6 is ICMP for IPv6. Clouds treat it as a separate protocol, and use ICMP for IPv4 only.
const ICMP6 Protocol = "icmp6"

// allow adds a rule for ports that no drop rule affects.
func (g *group) allow(r Rule, ports Ports) {
	for _, s := range r.From {
		pools, ranges := g.resolve(s)
		for _, p := range pools {
			g.add(Allow{Protocol: r.Protocol, Ports: ports, Pool: p})
		}
		for _, from := range ranges {
			g.addRange(r, ports, from)
		}
	}
}

// resolve translates a source into pool groups and address ranges.
func (g *group) resolve(s Source) (pools []string, ranges []netip.Prefix) {
	switch s.Kind {
	case Any:
		return nil, everywhere
	case Network:
		if g.w.Network.IsValid() {
			return nil, []netip.Prefix{g.w.Network}
		}
		return nil, nil
	case Range:
		return nil, []netip.Prefix{s.Range}
	case VPN:
		return nil, nil
	case Machine:
		return nil, singles(g.w.holder(s))
	}
	for _, p := range g.w.pools(s) {
		if p.Beside {
			pools = append(pools, p.Name)
		} else {
			ranges = append(ranges, singles(g.w.addresses(p.Name))...)
		}
	}
	return pools, ranges
}

func singles(addresses []netip.Addr) (ranges []netip.Prefix) {
	for _, a := range addresses {
		ranges = append(ranges, single(a))
	}
	slices.SortFunc(ranges, netip.Prefix.Compare)
	return ranges
}

// allowExcept adds a rule without the sources of the drop rules, each of which covers all of the ports.
func (g *group) allowExcept(r Rule, ports Ports, drops []Rule) {
	if len(drops) == 0 {
		g.allow(r, ports)
		return
	}
	c := g.cuts(drops)
	var lost []string
	for _, s := range r.From {
		pools, ranges := g.resolve(s)
		for _, from := range ranges {
			for _, rest := range without(from, c.ranges) {
				left := without(rest, c.homes)
				if rest.IsSingleIP() && !slices.Contains(c.machines, rest.Addr()) {
					left = []netip.Prefix{rest}
				}
				for _, p := range left {
					g.addRange(r, ports, p)
				}
				if len(left) != 1 || left[0] != rest {
					lost = append(lost, g.readmit(r, ports, rest, c, s.Kind == Any)...)
				}
			}
		}
		for _, name := range pools {
			if !c.pools[name] {
				g.allowPool(r, ports, name, c)
			}
		}
	}
	if len(lost) > 0 {
		slices.Sort(lost)
		g.blocked = append(g.blocked, fmt.Sprintf("%s %s from %s, except machines and servers of the cluster: rule %s drops some of it",
			r.Protocol, ports, strings.Join(slices.Compact(lost), ", "), c.rule))
	}
}

// cuts holds the sources that rules drop. A dropped pool's whole home range is excluded, so that a new machine is not admitted
// before the group is updated.
type cuts struct {
	ranges, homes []netip.Prefix
	pools         map[string]bool
	// machines are the addresses that the dropped pools have now.
	machines []netip.Addr
	// rule names one of the rules that drop a pool.
	rule string
}

func (g *group) cuts(drops []Rule) cuts {
	c := cuts{pools: map[string]bool{}}
	for _, d := range drops {
		for _, s := range d.From {
			named := g.w.pools(s)
			for _, p := range named {
				c.pools[p.Name], c.rule = true, d.Name
				c.homes = append(c.homes, g.w.home(p)...)
				c.machines = append(c.machines, g.w.addresses(p.Name)...)
			}
			if len(named) == 0 {
				_, ranges := g.resolve(s)
				c.ranges = append(c.ranges, ranges...)
			}
		}
	}
	return c
}

// dropsAddress reports whether an address lies in a dropped range.
func (c cuts) dropsAddress(a netip.Addr) bool {
	return slices.ContainsFunc(c.ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// sparesPool reports whether none of a pool's known machines is dropped.
func (c cuts) sparesPool(p Peer, addresses []netip.Addr) bool {
	return !c.pools[p.Name] && !slices.ContainsFunc(addresses, c.dropsAddress) &&
		!(p.Network.IsValid() && len(without(p.Network, c.ranges)) == 0)
}

// readmit allows the cluster's known sources within the home ranges of dropped pools. It returns the ranges that stay blocked.
func (g *group) readmit(r Rule, ports Ports, from netip.Prefix, c cuts, all bool) (lost []string) {
	within := func(a netip.Addr) bool {
		return from.Contains(a) && slices.ContainsFunc(c.homes, func(h netip.Prefix) bool { return h.Contains(a) })
	}
	for _, p := range g.w.Peers() {
		addresses := g.w.addresses(p.Name)
		switch {
		case !p.Beside || c.pools[p.Name]:
		case all && c.sparesPool(p, addresses):
			g.add(Allow{Protocol: r.Protocol, Ports: ports, Pool: p.Name})
		default:
			for _, a := range addresses {
				if within(a) {
					g.addRange(r, ports, single(a))
				}
			}
		}
	}
	for _, s := range g.own.Servers {
		if s.IsSingleIP() && within(s.Addr()) {
			g.addRange(r, ports, s)
		}
	}
	for _, h := range c.homes {
		if h.Overlaps(from) {
			lost = append(lost, h.String())
		}
	}
	return lost
}

// allowPool admits a pool in the same network: by its group if none of its machines is dropped, otherwise by address.
func (g *group) allowPool(r Rule, ports Ports, name string, c cuts) {
	addresses := g.w.addresses(name)
	if p, ok := g.w.Peer(name); ok && c.sparesPool(p, addresses) {
		g.add(Allow{Protocol: r.Protocol, Ports: ports, Pool: name})
		return
	}
	for _, from := range singles(slices.DeleteFunc(addresses, c.dropsAddress)) {
		g.addRange(r, ports, from)
	}
}

// split divides a port range at the boundaries of the rules' port ranges.
func split(p Ports, rules []Rule) []Ports {
	starts := []uint16{p.First}
	for _, r := range rules {
		for _, q := range r.Ports {
			if p.Contains(q.First) {
				starts = append(starts, q.First)
			}
			if q.Last < p.Last && p.Contains(q.Last+1) {
				starts = append(starts, q.Last+1)
			}
		}
	}
	slices.Sort(starts)
	starts = slices.Compact(starts)
	parts := make([]Ports, len(starts))
	for i, first := range starts {
		parts[i] = Ports{first, p.Last}
		if i+1 < len(starts) {
			parts[i].Last = starts[i+1] - 1
		}
	}
	return parts
}

func covers(all []Ports, p Ports) bool {
	return slices.ContainsFunc(all, func(q Ports) bool { return q.First <= p.First && p.Last <= q.Last })
}

// mergeAdjacent merges rules that differ only in adjacent or overlapping port ranges.
func mergeAdjacent(rules []Allow) []Allow {
	var order []Allow
	ports := map[Allow][]Ports{}
	for _, r := range rules {
		source := r
		source.Ports = Ports{}
		if ports[source] == nil {
			order = append(order, source)
		}
		ports[source] = append(ports[source], r.Ports)
	}
	var out []Allow
	for _, r := range order {
		all := ports[r]
		slices.SortFunc(all, func(a, b Ports) int { return int(a.First) - int(b.First) })
		r.Ports = all[0]
		for _, p := range all[1:] {
			if int(p.First) <= int(r.Ports.Last)+1 {
				r.Ports.Last = max(r.Ports.Last, p.Last)
				continue
			}
			out = append(out, r)
			r.Ports = p
		}
		out = append(out, r)
	}
	return out
}
