package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/port"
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
func (a Allow) Admits(w Topology, p Packet) bool {
	portMatches := a.Ports == (Ports{}) || a.Ports.Contains(p.Port)
	if !a.Protocol.includes(p.protocol()) || !portMatches {
		return false
	}
	if a.Pool == "" {
		return a.From.Contains(p.From)
	}
	// If the packet does not name its sender's pool, identify the sender by its address.
	return a.Pool == p.Pool || (p.Pool == "" && slices.Contains(w.addresses(a.Pool), p.From))
}

// Cloud returns the rules of the pool's cloud firewall group, in a fixed order and without duplicates. It also describes the traffic that
// the group blocks although the host firewall would admit it. A cloud does not see traffic inside a VPN.
func (f Firewall) Cloud(own Own, w Topology) (rules []Allow, blocked []string) {
	g := groupBuilder{topology: w, own: own, seen: map[Allow]bool{}}
	// Machines probe each other's canary port, which the host firewall always drops, to prove that it works. The group must let those
	// probes reach the host firewall, so it admits the port from the pool.
	between := []Rule{canaryRule([]Source{{Kind: Self}}, false), canaryRule(anyone, true)}
	// Copy means that the pool's machines may copy data to each other.
	if own.Copy {
		between = append(between, Rule{Name: "copy", Protocol: TCP, Ports: singlePort(port.Copy), From: []Source{{Kind: Self}}, Own: true})
	}
	policy := f.policy(own, nil, between)
	for i, r := range policy {
		drops := slices.DeleteFunc(slices.Clone(policy[:i]), func(d Rule) bool { return !d.Drop })
		switch {
		// A group has no drop rules. This rule is subtracted from the later allow rules instead.
		case r.Drop:
		case r.Protocol == All:
			g.allowAll(r, drops)
		default:
			g.allowProtocol(r, drops)
		}
	}
	return mergeAdjacent(g.rules), g.blocked
}

// groupBuilder builds a cloud firewall group, such as an EC2 security group. A group has only allow rules, so drop rules are subtracted
// from the allow rules that follow them. For example, "drop 10.0.0.0/25, allow 10.0.0.0/24" becomes "allow 10.0.0.128/25".
//
// The result is in rules. blocked describes, for the user, the traffic that the manifest allows but the group cannot admit.
type groupBuilder struct {
	topology Topology
	own      Own
	rules    []Allow
	blocked  []string
	seen     map[Allow]bool
}

func (g *groupBuilder) add(a Allow) {
	if !g.seen[a] {
		g.seen[a] = true
		g.rules = append(g.rules, a)
	}
}

// addRange adds a rule for a range, unless it is for the ICMP of the other IP version.
func (g *groupBuilder) addRange(r Rule, ports Ports, from netip.Prefix) {
	if is6 := from.Addr().Is6(); (r.Protocol == ICMP && is6) || (r.Protocol == ICMP6 && !is6) {
		return
	}
	g.add(Allow{Protocol: r.Protocol, Ports: ports, From: from})
}

// allowProtocol adds a rule for one protocol, minus the traffic that drops match.
func (g *groupBuilder) allowProtocol(r Rule, drops []Rule) {
	drops = slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return !d.Protocol.includes(r.Protocol) })
	if len(r.Ports) == 0 {
		g.allowExcept(r, Ports{}, drops)
	}
	for _, ports := range r.Ports {
		// Split the range so that each drop rule covers a part either entirely or not at all.
		for _, part := range split(ports, drops) {
			g.allowExcept(r, part, slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return !covers(d.Ports, part) }))
		}
	}
}

// allowAll adds a rule for every protocol. A cloud cannot express "all protocols except", so a source with some dropped traffic is
// allowed only its remaining TCP and UDP ports. The built-in drop of the canary port is ignored here, because the host firewall
// enforces it.
func (g *groupBuilder) allowAll(r Rule, drops []Rule) {
	drops = slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return d.Own })
	allProtocolDrops := slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return d.Protocol != All })
	for _, s := range r.From {
		one := Rule{Name: r.Name, Protocol: All, From: []Source{s}}
		g.allowExcept(one, Ports{}, drops)
		// If the drop rules for single protocols do not affect this source, the rules just added are complete.
		if slices.Equal(g.dryRun(one, drops), g.dryRun(one, allProtocolDrops)) {
			continue
		}
		for _, protocol := range []Protocol{TCP, UDP} {
			g.allowProtocol(Rule{Name: r.Name, Protocol: protocol, Ports: []Ports{AllPorts}, From: one.From}, drops)
		}
		g.blocked = append(g.blocked, fmt.Sprintf(
			"protocols other than tcp, udp and icmp from the part of %s that drop rules name: rule %s allows them only on the machines", s, r.Name))
	}
}

// dryRun returns what allowExcept would add to an empty group for a rule without ports.
func (g *groupBuilder) dryRun(r Rule, drops []Rule) []Allow {
	empty := groupBuilder{topology: g.topology, own: g.own, seen: map[Allow]bool{}}
	empty.allowExcept(r, Ports{}, drops)
	return empty.rules
}

// allow adds a rule for ports that no drop rule affects.
func (g *groupBuilder) allow(r Rule, ports Ports) {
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
func (g *groupBuilder) resolve(s Source) (pools []string, ranges []netip.Prefix) {
	switch s.Kind {
	case Any:
		return nil, everywhere
	case Network:
		return nil, g.topology.Networks()
	case Range:
		return nil, []netip.Prefix{s.Range}
	// A cloud does not see the traffic inside a VPN.
	case VPN:
		return nil, nil
	case Machine:
		return nil, hostPrefixes(g.topology.slotAddresses(s))
	}
	for _, p := range g.topology.pools(s) {
		// Beside means that the pool is in the same provider and network, so a rule can name its group. Its machines elsewhere are
		// admitted by address.
		if p.Beside {
			pools = append(pools, p.Name)
		}
		for _, site := range p.Elsewhere {
			ranges = append(ranges, g.topology.ranges(site)...)
		}
	}
	return pools, ranges
}

func hostPrefixes(addresses []netip.Addr) (ranges []netip.Prefix) {
	for _, a := range addresses {
		ranges = append(ranges, hostPrefix(a))
	}
	slices.SortFunc(ranges, netip.Prefix.Compare)
	return ranges
}

// allowExcept allows r's sources on ports, except for the sources of drops. Each drop rule must cover the entire port range.
func (g *groupBuilder) allowExcept(r Rule, ports Ports, drops []Rule) {
	if len(drops) == 0 {
		g.allow(r, ports)
		return
	}
	excluded := g.exclusionsOf(drops)
	var overblocked []string
	for _, s := range r.From {
		pools, ranges := g.resolve(s)
		for _, from := range ranges {
			for _, rest := range subtractRanges(from, excluded.ranges) {
				left := subtractRanges(rest, excluded.poolRanges)
				// A single address stays allowed within a dropped pool's range, unless one of that pool's machines has it.
				if rest.IsSingleIP() && !slices.Contains(excluded.machines, rest.Addr()) {
					left = []netip.Prefix{rest}
				}
				for _, p := range left {
					g.addRange(r, ports, p)
				}
				// Excluding the dropped pools' ranges removed addresses, which may belong to other machines or to servers.
				if len(left) != 1 || left[0] != rest {
					overblocked = append(overblocked, g.readmit(r, ports, rest, excluded, s.Kind == Any)...)
				}
			}
		}
		for _, name := range pools {
			if !excluded.pools[name] {
				g.allowPool(r, ports, name, excluded)
			}
		}
	}
	if len(overblocked) > 0 {
		slices.Sort(overblocked)
		what := r.Protocol.Name()
		if r.Protocol.HasPorts() {
			what += " " + ports.String()
		}
		g.blocked = append(g.blocked, fmt.Sprintf("%s from %s, except machines and servers of the cluster: rule %s drops some of it",
			what, strings.Join(slices.Compact(overblocked), ", "), excluded.rule))
	}
}

// exclusions contains the sources that drop rules match. For a dropped pool, the group excludes every range in which the pool may get
// machines (poolRanges), so that a new machine is not admitted before the group is updated.
type exclusions struct {
	ranges, poolRanges []netip.Prefix
	pools              map[string]bool
	// machines are the addresses that the dropped pools have now.
	machines []netip.Addr
	// rule names one of the rules that drop a pool.
	rule string
}

func (g *groupBuilder) exclusionsOf(drops []Rule) exclusions {
	c := exclusions{pools: map[string]bool{}}
	for _, d := range drops {
		for _, s := range d.From {
			named := g.topology.pools(s)
			for _, p := range named {
				c.pools[p.Name], c.rule = true, d.Name
				c.poolRanges = append(c.poolRanges, g.topology.poolRanges(p)...)
				c.machines = append(c.machines, g.topology.addresses(p.Name)...)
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
func (c exclusions) dropsAddress(a netip.Addr) bool {
	return slices.ContainsFunc(c.ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// admitsWholePool reports whether none of a pool's known machines is dropped.
func (c exclusions) admitsWholePool(p Peer, addresses []netip.Addr) bool {
	return !c.pools[p.Name] && !slices.ContainsFunc(addresses, c.dropsAddress) &&
		!(p.Network.IsValid() && len(subtractRanges(p.Network, c.ranges)) == 0)
}

// readmit allows the servers and the other pools' machines that were excluded only because they share a range with a dropped pool. It
// returns the ranges that otherwise stay blocked. fromAny is true if the rule's source is "any".
func (g *groupBuilder) readmit(r Rule, ports Ports, from netip.Prefix, excluded exclusions, fromAny bool) (overblocked []string) {
	within := func(a netip.Addr) bool {
		return from.Contains(a) && slices.ContainsFunc(excluded.poolRanges, func(h netip.Prefix) bool { return h.Contains(a) })
	}
	for _, p := range g.topology.Peers() {
		if excluded.pools[p.Name] {
			continue
		}
		var addresses []netip.Addr
		if p.Beside {
			addresses = g.topology.addresses(p.Name)
		}
		// If the rule allows any source, a pool in the same network with no dropped machine is admitted by its group instead of by
		// address.
		if p.Beside && fromAny && excluded.admitsWholePool(p, addresses) {
			g.add(Allow{Protocol: r.Protocol, Ports: ports, Pool: p.Name})
			addresses = nil
		}
		for _, site := range p.Elsewhere {
			if slices.Contains(g.topology.Networks(), site.Network) {
				addresses = slices.AppendSeq(addresses, site.Addresses)
			}
		}
		for _, a := range addresses {
			if within(a) {
				g.addRange(r, ports, hostPrefix(a))
			}
		}
	}
	for _, s := range g.own.Servers {
		if s.IsSingleIP() && within(s.Addr()) {
			g.addRange(r, ports, s)
		}
	}
	for _, h := range excluded.poolRanges {
		if h.Overlaps(from) {
			overblocked = append(overblocked, h.String())
		}
	}
	return overblocked
}

// allowPool admits a pool in the same network: by its group if none of its machines is dropped, otherwise by address.
func (g *groupBuilder) allowPool(r Rule, ports Ports, name string, excluded exclusions) {
	addresses := g.topology.addresses(name)
	if p, ok := g.topology.Peer(name); ok && excluded.admitsWholePool(p, addresses) {
		g.add(Allow{Protocol: r.Protocol, Ports: ports, Pool: name})
		return
	}
	for _, from := range hostPrefixes(slices.DeleteFunc(addresses, excluded.dropsAddress)) {
		g.addRange(r, ports, from)
	}
}
