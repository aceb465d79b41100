package openstack

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/rules"

	"github.com/provisionr/provisionr/server/provider"
)

// rule is a normalized security group rule. Two rules are equal if and only if Neutron treats them as duplicates.
type rule struct {
	direction, etherType, protocol string
	first, last                    int
	// The remote end is an address prefix or the ID of a group. If both are empty, it is any address.
	prefix, group string
}

// defaultEgressRules are Neutron's default rules for a new group, which allow all outbound traffic.
var defaultEgressRules = []rule{{direction: "egress", etherType: "IPv4"}, {direction: "egress", etherType: "IPv6"}}

// neutronRules converts a pool's firewall rules to the rules of its security group, including the default egress rules. ids maps a pool
// to the ID of its group.
func neutronRules(all []provider.FirewallRule, ids func(pool string) string) []rule {
	want := slices.Clone(defaultEgressRules)
	for _, f := range all {
		r := rule{direction: "ingress", protocol: f.Protocol, first: int(f.First), last: int(f.Last)}
		etherTypes := []string{"IPv4", "IPv6"}
		switch f.Protocol {
		case "all":
			r.protocol = ""
		case "icmp":
			etherTypes = etherTypes[:1]
		case "icmp6":
			r.protocol, etherTypes = "ipv6-icmp", etherTypes[1:]
		case "41", "43", "44", "59", "60":
			etherTypes = etherTypes[1:] // Neutron refuses IPv6's own protocols for IPv4.
		}
		if f.Pool != "" {
			r.group = ids(f.Pool)
		} else {
			prefix := f.From.Masked()
			// Skip a protocol that does not match the range's address family.
			family := "IPv4"
			if prefix.Addr().Is6() {
				family = "IPv6"
			}
			if !slices.Contains(etherTypes, family) {
				continue
			}
			etherTypes = []string{family}
			if prefix.Bits() > 0 {
				r.prefix = prefix.String()
			}
		}
		for _, ether := range etherTypes {
			normalized := normalizePorts(r)
			normalized.etherType = ether
			if !slices.Contains(want, normalized) {
				want = append(want, normalized)
			}
		}
	}
	return want
}

// ruleOf normalizes a Neutron rule.
func ruleOf(r rules.SecGroupRule) rule {
	normalized := rule{
		direction: r.Direction, etherType: r.EtherType, protocol: provider.Protocol(r.Protocol), first: r.PortRangeMin, last: r.PortRangeMax,
		group: cmp.Or(r.RemoteGroupID, r.RemoteAddressGroupID),
	}
	switch normalized.protocol {
	case "all", "0":
		normalized.protocol = ""
	case "icmp6":
		normalized.protocol = "ipv6-icmp"
	case "icmp":
		if normalized.etherType == "IPv6" {
			normalized.protocol = "ipv6-icmp"
		}
	}
	if prefix, err := netip.ParsePrefix(r.RemoteIPPrefix); err == nil && prefix.Bits() > 0 {
		normalized.prefix = prefix.Masked().String()
	} else if err != nil {
		normalized.prefix = r.RemoteIPPrefix
	}
	return normalizePorts(normalized)
}

// normalizePorts replaces the full port range by no ports, which is equivalent.
func normalizePorts(r rule) rule {
	hasPorts := r.protocol == "tcp" || r.protocol == "udp"
	if hasPorts && r.first == 1 && r.last == 65535 {
		r.first, r.last = 0, 0
	}
	return r
}

func (r rule) Source() string { return r.group }

func (r rule) Overlaps(o rule) bool {
	return r.direction == o.direction && r.etherType == o.etherType && r.toFirewallRule(nil).Overlaps(o.toFirewallRule(nil))
}

// createOpts returns the request that creates the rule in a group.
func (r rule) createOpts(groupID string) rules.CreateOpts {
	return rules.CreateOpts{
		SecGroupID: groupID, Direction: rules.RuleDirection(r.direction), EtherType: rules.RuleEtherType(r.etherType),
		Protocol: rules.RuleProtocol(r.protocol), PortRangeMin: r.first, PortRangeMax: r.last,
		RemoteIPPrefix: r.prefix, RemoteGroupID: r.group, Description: "made by provisionr",
	}
}

func (r rule) Text(pools map[string]string) string {
	if r.direction == "egress" {
		return "allow outbound " + r.etherType + strings.TrimRight(" "+r.protocol+" "+r.prefix+r.group, " ")
	}
	return r.toFirewallRule(pools).String()
}

// toFirewallRule converts an inbound rule to a provider.FirewallRule. pools maps group IDs to pool names.
func (r rule) toFirewallRule(pools map[string]string) provider.FirewallRule {
	f := provider.FirewallRule{Protocol: r.protocol, First: uint16(r.first), Last: uint16(r.last)}
	switch r.protocol {
	case "":
		f.Protocol = "all"
	case "ipv6-icmp":
		f.Protocol = "icmp6"
	}
	switch {
	case r.group != "":
		f.Pool = cmp.Or(pools[r.group], r.group)
	case r.prefix != "":
		f.From, _ = netip.ParsePrefix(r.prefix) // a malformed prefix is shown as invalid
	case r.etherType == "IPv6":
		f.From = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	default:
		f.From = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	return f
}
