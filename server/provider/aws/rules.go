package aws

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/server/provider"
)

// rule is a comparable security group rule with a single source, normalized as EC2 returns it.
type rule struct {
	protocol   string // tcp, udp, icmp, icmpv6, the number of another, or -1 for all
	from, to   int32  // ports; -1 for none or all types of ICMP
	cidr       string
	group      string // id of the source group
	owner      string // account of the source group, if it is not ours
	prefixList string // id of the source prefix list; only in rules added by hand
}

// noPort stands for all types of ICMP and for all ports of all protocols.
const noPort = -1

// hasPorts reports whether the rule has ports or ICMP types. EC2 ignores them for other protocols (API reference, IpPermission).
func (r rule) hasPorts() bool {
	return slices.Contains([]string{"tcp", "udp", "icmp", "icmpv6"}, r.protocol)
}

// ruleOf converts a provider-independent firewall rule to an EC2 rule. groups maps pool names to security group IDs.
func ruleOf(r provider.FirewallRule, groups map[string]string) (rule, error) {
	out := rule{protocol: r.Protocol, from: noPort, to: noPort}
	switch r.Protocol {
	case "tcp", "udp":
		out.from, out.to = int32(r.First), int32(r.Last)
		if r.First == 0 && r.Last == 0 {
			out.to = 65535
		}
	case "icmp":
	case "icmp6":
		out.protocol = "icmpv6"
	case "all":
		out.protocol = "-1"
	default:
		if _, err := strconv.ParseUint(r.Protocol, 10, 8); err != nil {
			return out, provider.Errorf(provider.Invalid, "security groups do not support protocol %q", r.Protocol)
		}
	}
	switch {
	case r.Pool != "":
		out.group = groups[r.Pool]
	case r.From.IsValid():
		out.cidr = r.From.Masked().String()
	default:
		return out, provider.Errorf(provider.Invalid, "a firewall rule has no source")
	}
	return out, nil
}

// rulesOf splits a group's permissions into one rule for each source. account is the account that owns the group.
func rulesOf(permissions []types.IpPermission, account string) []rule {
	var all []rule
	for _, p := range permissions {
		base := rule{protocol: awssdk.ToString(p.IpProtocol), from: noPort, to: noPort}
		switch base.protocol {
		case "58":
			base.protocol = "icmpv6"
		case "1":
			base.protocol = "icmp"
		case "6":
			base.protocol = "tcp"
		case "17":
			base.protocol = "udp"
		}
		if p.FromPort != nil && base.hasPorts() {
			base.from = *p.FromPort
		}
		if p.ToPort != nil && base.hasPorts() {
			base.to = *p.ToPort
		}
		add := func(change func(*rule)) {
			r := base
			change(&r)
			all = append(all, r)
		}
		for _, s := range p.IpRanges {
			add(func(r *rule) { r.cidr = awssdk.ToString(s.CidrIp) })
		}
		for _, s := range p.Ipv6Ranges {
			add(func(r *rule) { r.cidr = canonicalCIDR(awssdk.ToString(s.CidrIpv6)) })
		}
		for _, s := range p.UserIdGroupPairs {
			add(func(r *rule) {
				r.group = awssdk.ToString(s.GroupId)
				if owner := awssdk.ToString(s.UserId); owner != account && account != "" {
					r.owner = owner
				}
			})
		}
		for _, s := range p.PrefixListIds {
			add(func(r *rule) { r.prefixList = awssdk.ToString(s.PrefixListId) })
		}
	}
	return all
}

// canonicalCIDR formats an IPv6 range as package netip does, so that different spellings of a range compare equal.
func canonicalCIDR(cidr string) string {
	if prefix, err := netip.ParsePrefix(cidr); err == nil {
		return prefix.Masked().String()
	}
	return cidr
}

// permission converts the rule to its API form.
func (r rule) permission() types.IpPermission {
	p := types.IpPermission{IpProtocol: awssdk.String(r.protocol)}
	if r.hasPorts() {
		p.FromPort, p.ToPort = awssdk.Int32(r.from), awssdk.Int32(r.to)
	}
	prefix, err := netip.ParsePrefix(r.cidr)
	switch {
	case r.group != "":
		p.UserIdGroupPairs = []types.UserIdGroupPair{{GroupId: &r.group, UserId: optional(r.owner)}}
	case r.prefixList != "":
		p.PrefixListIds = []types.PrefixListId{{PrefixListId: awssdk.String(r.prefixList)}}
	case err == nil && prefix.Addr().Is6():
		p.Ipv6Ranges = []types.Ipv6Range{{CidrIpv6: awssdk.String(r.cidr)}}
	default:
		p.IpRanges = []types.IpRange{{CidrIp: awssdk.String(r.cidr)}}
	}
	return p
}

func permissions(rules []rule) []types.IpPermission {
	var all []types.IpPermission
	for _, r := range rules {
		all = append(all, r.permission())
	}
	return all
}

// Source implements driver.Rule. It returns the ID of the source group, or "".
func (r rule) Source() string { return r.group }

func (r rule) Overlaps(o rule) bool { return r.firewallRule().Overlaps(o.firewallRule()) }

// firewallRule converts the rule to the provider-independent form. If the source is a group or a prefix list, Pool contains its ID.
func (r rule) firewallRule() provider.FirewallRule {
	out := provider.FirewallRule{Protocol: r.protocol, Pool: cmp.Or(r.group, r.prefixList)}
	switch r.protocol {
	case "-1":
		out.Protocol = "all"
	case "icmpv6":
		out.Protocol = "icmp6"
	}
	if r.from >= 0 && (r.protocol == "tcp" || r.protocol == "udp") {
		out.First, out.Last = uint16(r.from), uint16(max(0, r.to))
	}
	out.From, _ = netip.ParsePrefix(r.cidr) // empty for other sources
	return out
}

// Text formats the rule for a plan, such as "allow tcp 22 from pool web". pools maps group IDs to pool names. Other groups and prefix
// lists are shown by ID, as in "allow tcp 22 from sg-123".
func (r rule) Text(pools map[string]string) string {
	out := r.firewallRule()
	if pool := pools[r.group]; pool != "" {
		out.Pool = pool
		return out.String()
	}
	return strings.Replace(out.String(), "from pool ", "from ", 1)
}

// groupName returns the name of a pool's security group. The name must be unique in a VPC and have at most 255 characters.
func groupName(cluster, pool string) string { return fmt.Sprintf("provisionr-%s-%s", cluster, pool) }
