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
	direction, ether, protocol string
	first, last                int
	// prefix is empty for any address, group is the id of a group.
	prefix, group string
}

// outbound are Neutron's default rules for a new group, which allow all outbound traffic.
var outbound = []rule{{direction: "egress", ether: "IPv4"}, {direction: "egress", ether: "IPv6"}}

// wanted returns the rules of a pool's group. ids maps a pool to the id of its group.
func wanted(all []provider.FirewallRule, ids func(pool string) string) []rule {
	want := slices.Clone(outbound)
	for _, f := range all {
		r := rule{direction: "ingress", protocol: f.Protocol, first: int(f.First), last: int(f.Last)}
		ethers := []string{"IPv4", "IPv6"}
		switch f.Protocol {
		case "all":
			r.protocol = ""
		case "icmp":
			ethers = ethers[:1]
		case "icmp6":
			r.protocol, ethers = "ipv6-icmp", ethers[1:]
		case "41", "43", "44", "59", "60":
			ethers = ethers[1:] // Neutron refuses IPv6's own protocols for IPv4.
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
			if !slices.Contains(ethers, family) {
				continue
			}
			ethers = []string{family}
			if prefix.Bits() > 0 {
				r.prefix = prefix.String()
			}
		}
		for _, ether := range ethers {
			one := normal(r)
			one.ether = ether
			if !slices.Contains(want, one) {
				want = append(want, one)
			}
		}
	}
	return want
}

// ruleOf normalizes a Neutron rule.
func ruleOf(r rules.SecGroupRule) rule {
	one := rule{
		direction: r.Direction, ether: r.EtherType, protocol: provider.Protocol(r.Protocol), first: r.PortRangeMin, last: r.PortRangeMax,
		group: cmp.Or(r.RemoteGroupID, r.RemoteAddressGroupID),
	}
	switch one.protocol {
	case "all", "0":
		one.protocol = ""
	case "icmp6":
		one.protocol = "ipv6-icmp"
	case "icmp":
		if one.ether == "IPv6" {
			one.protocol = "ipv6-icmp"
		}
	}
	if prefix, err := netip.ParsePrefix(r.RemoteIPPrefix); err == nil && prefix.Bits() > 0 {
		one.prefix = prefix.Masked().String()
	} else if err != nil {
		one.prefix = r.RemoteIPPrefix
	}
	return normal(one)
}

// normal replaces the full port range by no ports, which is equivalent.
func normal(r rule) rule {
	if (r.protocol == "tcp" || r.protocol == "udp") && r.first == 1 && r.last == 65535 {
		r.first, r.last = 0, 0
	}
	return r
}

func (r rule) Source() string { return r.group }

func (r rule) Overlaps(o rule) bool {
	return r.direction == o.direction && r.ether == o.ether && r.firewall(nil).Overlaps(o.firewall(nil))
}

// body is the request that makes the rule in a group.
func (r rule) body(groupID string) rules.CreateOpts {
	return rules.CreateOpts{
		SecGroupID: groupID, Direction: rules.RuleDirection(r.direction), EtherType: rules.RuleEtherType(r.ether), Protocol: rules.RuleProtocol(r.protocol),
		PortRangeMin: r.first, PortRangeMax: r.last, RemoteIPPrefix: r.prefix, RemoteGroupID: r.group,
		Description: "made by provisionr",
	}
}

func (r rule) Text(pools map[string]string) string {
	if r.direction == "egress" {
		return "allow outbound " + r.ether + strings.TrimRight(" "+r.protocol+" "+r.prefix+r.group, " ")
	}
	return r.firewall(pools).String()
}

// firewall is the inbound rule in provider's form.
func (r rule) firewall(pools map[string]string) provider.FirewallRule {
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
	case r.ether == "IPv6":
		f.From = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	default:
		f.From = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	return f
}
