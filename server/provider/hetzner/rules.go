package hetzner

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/server/provider"
)

// The limits of a firewall (API reference, "Set Rules"): rules, sources per rule, and effective rules. Each source of each rule is one
// effective rule.
const maxRules, maxSources, maxEffective = 50, 100, 500

// protocols maps the protocols of [provider.FirewallRule] to Hetzner's, which supports no others. Hetzner's "icmp" means ICMPv6 if the
// source is an IPv6 range.
var protocols = map[string]string{"tcp": "tcp", "udp": "udp", "icmp": "icmp", "icmp6": "icmp", "47": "gre", "50": "esp"}

// ruleSet is a set of normalized rules: the source is a masked address range, ICMP matches the source's IP version, and "all ports" is
// written as ports 0 to 0.
type ruleSet map[provider.FirewallRule]bool

func (s ruleSet) add(r provider.FirewallRule) {
	if r.First <= 1 && r.Last == math.MaxUint16 {
		r.First, r.Last = 0, 0
	}
	if r.First == 0 && r.Last > 0 {
		r.First = 1
	}
	r.From = r.From.Masked()
	if protocols[r.Protocol] == "icmp" {
		r.Protocol = icmpOf(r.From)
	}
	s[r] = true
}

func icmpOf(source netip.Prefix) string {
	if source.Addr().Is6() {
		return "icmp6"
	}
	return "icmp"
}

// allProtocols returns the rules that come closest to allowing a source every protocol.
func allProtocols(source netip.Prefix) (rules []provider.FirewallRule) {
	for _, protocol := range []string{"tcp", "udp", icmpOf(source), "47", "50"} {
		rules = append(rules, provider.FirewallRule{Protocol: protocol, From: source})
	}
	return rules
}

// supportedRules returns the rules that a Hetzner firewall needs and can express, and notes for the user about rules that it cannot
// express. It omits rules whose source is a pool or a single private address, because machines reach each other through the private
// interface, which is not filtered. Such rules would only add an API call to each launch.
func supportedRules(rules []provider.FirewallRule) (set ruleSet, notes []string) {
	set = ruleSet{}
	for _, r := range rules {
		private := r.From.Addr().IsPrivate()
		switch {
		case r.Pool != "", private && r.From.IsSingleIP():
		case r.Protocol == "all":
			for _, part := range allProtocols(r.From) {
				set.add(part)
			}
		case protocols[r.Protocol] != "":
			set.add(r)
		// Hetzner cannot express the protocol. That matters only for a public source, because private traffic is not filtered.
		case !private:
			notes = append(notes, fmt.Sprintf("%q holds only in the private network: Hetzner's firewalls pass only tcp, udp, icmp, gre and esp", r))
		}
	}
	return set, notes
}

// packRules converts the set to as few Hetzner rules as possible, by grouping sources with the same protocol and ports. The result is
// never nil on success, because the API needs an empty array to remove all rules.
func packRules(set ruleSet) ([]schema.FirewallRuleRequest, error) {
	type traffic struct{ protocol, ports string }
	sources := map[traffic][]string{}
	for r := range set {
		t := traffic{protocol: protocols[r.Protocol]}
		switch {
		case t.protocol != "tcp" && t.protocol != "udp":
		case r.Last == 0:
			t.ports = "1-65535"
		case r.First == r.Last:
			t.ports = strconv.Itoa(int(r.First))
		default:
			t.ports = fmt.Sprintf("%d-%d", r.First, r.Last)
		}
		sources[t] = append(sources[t], r.From.String())
	}
	rules := []schema.FirewallRuleRequest{}
	order := func(a, b traffic) int {
		return cmp.Or(cmp.Compare(a.protocol, b.protocol), cmp.Compare(a.ports, b.ports))
	}
	for _, t := range slices.SortedFunc(maps.Keys(sources), order) {
		slices.Sort(sources[t])
		for chunk := range slices.Chunk(sources[t], maxSources) {
			rule := schema.FirewallRuleRequest{Direction: "in", Protocol: t.protocol, SourceIPs: chunk}
			if t.ports != "" {
				rule.Port = &t.ports
			}
			rules = append(rules, rule)
		}
	}
	if len(rules) > maxRules || len(set) > maxEffective {
		return nil, invalid("the firewall needs %d rules with %d sources in all, and takes %d with %d: use ranges of ports and of addresses",
			len(rules), len(set), maxRules, maxEffective)
	}
	return rules, nil
}

// formatAPIRules formats a firewall's rules as [formatRules] does. A rule that [provider.FirewallRule] cannot express, such as an
// outbound rule, is formatted in Hetzner's terms.
func formatAPIRules(rules []schema.FirewallRule) []string {
	set := ruleSet{}
	var others []string
	for _, rule := range rules {
		ports := *cmp.Or(rule.Port, new(""))
		first, last, ok := parsePorts(ports)
		for _, text := range slices.Concat(rule.SourceIPs, rule.DestinationIPs) {
			if source, err := netip.ParsePrefix(text); ok && err == nil && rule.Direction == "in" {
				set.add(provider.FirewallRule{Protocol: provider.Protocol(rule.Protocol), First: first, Last: last, From: source})
			} else {
				others = append(others, strings.Join(strings.Fields("allow "+rule.Direction+" "+rule.Protocol+" "+ports+" "+text), " "))
			}
		}
	}
	return append(formatRules(set), others...)
}

func parsePorts(text string) (first, last uint16, ok bool) {
	if text == "" || text == "any" {
		return 0, 0, true
	}
	from, to, _ := strings.Cut(text, "-")
	a, errFirst := strconv.ParseUint(from, 10, 16)
	b, errLast := strconv.ParseUint(cmp.Or(to, from), 10, 16)
	return uint16(a), uint16(b), errFirst == nil && errLast == nil
}

// formatRules returns the rules as sorted lines for a plan. If the set contains every rule of [allProtocols] for a source, they become
// the single rule "all", as in the manifest.
func formatRules(set ruleSet) (all []string) {
	for r := range set {
		parts := allProtocols(r.From)
		if slices.Contains(parts, r) && !slices.ContainsFunc(parts, func(part provider.FirewallRule) bool { return !set[part] }) {
			r.Protocol = "all"
		}
		all = append(all, r.String())
	}
	slices.Sort(all)
	return slices.Compact(all)
}
