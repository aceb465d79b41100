package firewall

import (
	"errors"
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Rule allows or drops traffic by protocol, port and source. In an egress rule, From holds destinations.
type Rule struct {
	Name     string
	Protocol Protocol
	// Ports is empty for protocols without ports.
	Ports []Ports
	From  []Source
	Drop  bool
	// Own marks a built-in rule.
	Own bool
}

// Firewall is the parsed firewall of a manifest.
type Firewall struct {
	Disabled bool
	// Rules are in manifest order, after the rule for SSH.
	Rules  []Rule
	Egress []Rule
}

// Of parses a pool's firewall, with the rule for SSH on the pool's port.
func Of(spec *provisionrv1.PoolSpec) (Firewall, error) {
	return parse(spec.GetFirewall(), SSHPort(spec))
}

// Same reports whether two specs have the same rules, including the one for sshd.
func Same(a, b *provisionrv1.PoolSpec) bool {
	return proto.Equal(a.GetFirewall(), b.GetFirewall()) && SSHPort(a) == SSHPort(b)
}

// Parse parses a firewall, with the rule for SSH on the default port. Errors have kind Invalid, and do not occur for a validated spec.
func Parse(f *provisionrv1.Firewall) (Firewall, error) { return parse(f, port.SSH) }

func parse(f *provisionrv1.Firewall, ssh uint16) (Firewall, error) {
	out := Firewall{Disabled: f.GetDisabled()}
	var failed []error
	add := func(list *[]Rule, name, protocol string, ports, from []string, drop bool) {
		parsed, err := ParseProtocol(protocol)
		failed = append(failed, err)
		r := Rule{Name: name, Protocol: parsed, Drop: drop}
		for _, text := range ports {
			p, err := ParsePorts(text)
			failed = append(failed, err)
			r.Ports = append(r.Ports, p)
		}
		for _, text := range from {
			s, err := ParseSource(text)
			failed = append(failed, err)
			if s.Kind == Range {
				s.Range = s.Range.Masked()
			}
			r.From = append(r.From, s)
		}
		*list = append(*list, r)
	}
	from := f.GetSshFrom()
	if len(from) == 0 {
		from = []string{"any"}
	}
	add(&out.Rules, "ssh", "", []string{Ports{ssh, ssh}.String()}, from, false)
	for _, r := range f.GetRules() {
		add(&out.Rules, r.GetName(), r.GetProtocol(), r.GetPorts(), r.GetFrom(), r.GetDrop())
	}
	for _, r := range f.GetEgress() {
		add(&out.Egress, r.GetName(), r.GetProtocol(), r.GetPorts(), r.GetTo(), false)
	}
	if err := errors.Join(failed...); err != nil {
		return Firewall{}, errs.New(errs.Invalid, "cannot read the firewall: %w", err)
	}
	return out, nil
}

// Own holds the parameters of the built-in rules.
type Own struct {
	// VPN is the UDP port of the pool's VPN, or 0.
	VPN uint16
	// Servers are the source ranges of the cluster's servers.
	Servers []netip.Prefix
	// Copy opens the port for copying kept disks to the whole pool, in a cloud group. A host firewall opens it only between the old and
	// the new machine of a moving slot.
	Copy bool
}

// Policy lists the effective rules of a pool. The first match wins, and unmatched traffic is dropped.
type Policy []Rule

// Policy returns the effective rules for new connections. They do not cover established connections or link-level traffic.
func (f Firewall) Policy(own Own) Policy { return f.policy(own, []Rule{canaryRule(anyone, true)}, nil) }

// canaryRule returns a rule for the canary port. Other machines probe that port to prove that a machine's firewall drops traffic.
func canaryRule(from []Source, drop bool) Rule {
	return Rule{Name: "deny-proof", Protocol: TCP, Ports: singlePort(port.Canary), From: from, Drop: drop, Own: true}
}

// policy puts drop rules ahead of allow rules, and inserts extra rules before and between the two.
func (f Firewall) policy(own Own, before, between []Rule) Policy {
	if f.Disabled {
		return Policy{{Name: "disabled", Protocol: All, From: anyone, Own: true}}
	}
	var drop, allow Policy
	for _, r := range f.Rules {
		if r.Drop {
			drop = append(drop, r)
		} else {
			allow = append(allow, r)
		}
	}
	// The greeting port is used to confirm that a machine is still reachable after a change.
	greeting := Rule{Name: "confirm", Protocol: TCP, Ports: singlePort(port.Greeting), From: []Source{{Kind: Network}, {Kind: Self}}, Own: true}
	for _, s := range own.Servers {
		greeting.From = append(greeting.From, Source{Kind: Range, Range: s})
	}
	needed := Policy{{Name: "icmp", Protocol: ICMP, From: anyone, Own: true}, {Name: "icmp", Protocol: ICMP6, From: anyone, Own: true}, greeting}
	if own.VPN != 0 {
		needed = append(needed, Rule{Name: "vpn", Protocol: UDP, Ports: singlePort(own.VPN), From: anyone, Own: true})
	}
	return slices.Concat(before, drop, between, needed, allow)
}

var anyone = []Source{{Kind: Any}}

func singlePort(number uint16) []Ports { return []Ports{{number, number}} }

// Packet is the first packet of a connection.
type Packet struct {
	Protocol Protocol
	Port     uint16
	From     netip.Addr
	// VPN is set if the packet arrives through the pool's VPN, in which case From is a VPN address.
	VPN bool
	// Pool and Slot identify the sender, if known. Otherwise it is looked up by From.
	Pool, Slot string
}

// protocol returns the packet's protocol, treating ICMP from an IPv6 address as ICMP6.
func (p Packet) protocol() Protocol {
	if p.Protocol == ICMP && p.From.Is6() {
		return ICMP6
	}
	return p.Protocol
}

// Decide returns the first rule that matches a packet. If there is none, the packet is dropped.
func (p Policy) Decide(w Topology, packet Packet) (Rule, bool) {
	i := slices.IndexFunc(p, func(r Rule) bool { return r.matches(w, packet) })
	if i < 0 {
		return Rule{}, false
	}
	return p[i], true
}

func (r Rule) matches(w Topology, p Packet) bool {
	return r.Protocol.includes(p.protocol()) &&
		(len(r.Ports) == 0 || slices.ContainsFunc(r.Ports, func(ports Ports) bool { return ports.Contains(p.Port) })) &&
		slices.ContainsFunc(r.From, func(s Source) bool { return w.matches(s, p) })
}

// Ports divides a protocol's ports into ranges within which the same rules apply.
func (p Policy) Ports(protocol Protocol) []Ports {
	return split(AllPorts, slices.DeleteFunc(slices.Clone(p), func(r Rule) bool { return r.Protocol != protocol }))
}

// Outbound returns the policy for connections that the machines open. From holds their destinations.
func (f Firewall) Outbound() Policy {
	if f.Disabled || len(f.Egress) == 0 {
		return Policy{{Protocol: All, From: anyone, Own: true}}
	}
	return f.Egress
}
