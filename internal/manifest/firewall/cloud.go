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
func (a Allow) Admits(w World, p Packet) bool {
	if !a.Protocol.includes(p.protocol()) || a.Ports != (Ports{}) && !a.Ports.Contains(p.Port) {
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
	between := []Rule{canary([]Source{{Kind: Self}}, false), canary(anyone, true)}
	if own.Copy {
		between = append(between, Rule{Name: "copy", Protocol: TCP, Ports: only(port.Copy), From: []Source{{Kind: Self}}, Own: true})
	}
	policy := f.policy(own, nil, between)
	for i, r := range policy {
		drops := slices.DeleteFunc(slices.Clone(policy[:i]), func(d Rule) bool { return !d.Drop })
		switch {
		case r.Drop:
		case r.Protocol == All:
			g.allowAll(r, drops)
		default:
			g.allowProtocol(r, drops)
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

// addRange adds a rule for a range, unless it is for the ICMP of the other IP version.
func (g *group) addRange(r Rule, ports Ports, from netip.Prefix) {
	if is6 := from.Addr().Is6(); r.Protocol == ICMP && is6 || r.Protocol == ICMP6 && !is6 {
		return
	}
	g.add(Allow{Protocol: r.Protocol, Ports: ports, From: from})
}

// allowProtocol adds a rule for one protocol without what the drop rules match.
func (g *group) allowProtocol(r Rule, drops []Rule) {
	drops = slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return !d.Protocol.includes(r.Protocol) })
	if len(r.Ports) == 0 {
		g.allowExcept(r, Ports{}, drops)
	}
	for _, ports := range r.Ports {
		for _, part := range split(ports, drops) {
			g.allowExcept(r, part, slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return !covers(d.Ports, part) }))
		}
	}
}

// allowAll adds a rule for every protocol. A cloud cannot say "all except", so a source of which only something is dropped gets the rest
// of TCP and UDP and no more. The canary port is no reason for that: the host firewall drops it, as peers prove.
func (g *group) allowAll(r Rule, drops []Rule) {
	drops = slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return d.Own })
	whole := slices.DeleteFunc(slices.Clone(drops), func(d Rule) bool { return d.Protocol != All })
	for _, s := range r.From {
		one := Rule{Name: r.Name, Protocol: All, From: []Source{s}}
		g.allowExcept(one, Ports{}, drops)
		if slices.Equal(g.trial(one, drops), g.trial(one, whole)) {
			continue
		}
		for _, protocol := range []Protocol{TCP, UDP} {
			g.allowProtocol(Rule{Name: r.Name, Protocol: protocol, Ports: []Ports{AllPorts}, From: one.From}, drops)
		}
		g.blocked = append(g.blocked, fmt.Sprintf(
			"protocols other than tcp, udp and icmp from the part of %s that drop rules name: rule %s allows them only on the machines", s, r.Name))
	}
}

// trial returns what allowExcept would add to an empty group for a rule without ports.
func (g *group) trial(r Rule, drops []Rule) []Allow {
	empty := group{w: g.w, own: g.own, seen: map[Allow]bool{}}
	empty.allowExcept(r, Ports{}, drops)
	return empty.rules
}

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
		return nil, g.w.Networks()
	case Range:
		return nil, []netip.Prefix{s.Range}
	case VPN:
		return nil, nil
	case Machine:
		return nil, singles(g.w.slotAddresses(s))
	}
	for _, p := range g.w.pools(s) {
		if p.Beside {
			pools = append(pools, p.Name)
		}
		for _, site := range p.Elsewhere {
			ranges = append(ranges, g.w.ranges(site)...)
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
		what := r.Protocol.Name()
		if r.Protocol.HasPorts() {
			what += " " + ports.String()
		}
		g.blocked = append(g.blocked, fmt.Sprintf("%s from %s, except machines and servers of the cluster: rule %s drops some of it",
			what, strings.Join(slices.Compact(lost), ", "), c.rule))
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
		if c.pools[p.Name] {
			continue
		}
		var addresses []netip.Addr
		if p.Beside {
			addresses = g.w.addresses(p.Name)
		}
		if p.Beside && all && c.sparesPool(p, addresses) {
			g.add(Allow{Protocol: r.Protocol, Ports: ports, Pool: p.Name})
			addresses = nil
		}
		for _, site := range p.Elsewhere {
			if slices.Contains(g.w.Networks(), site.Network) {
				addresses = slices.AppendSeq(addresses, site.Addresses)
			}
		}
		for _, a := range addresses {
			if within(a) {
				g.addRange(r, ports, single(a))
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
