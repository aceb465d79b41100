package gce

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	allowPriority = 1000
	denyPriority  = 1001
	// icmp6 has no name in the API, just its number (IANA protocol numbers).
	icmp6 = "58"
	// A rule's description records its source. poolSource is the prefix for a source pool, and denySource the prefix for a deny rule's
	// range.
	poolSource = "pool:"
	denySource = "deny:"
	// rangesSource is the recorded source of a rule that allows address ranges.
	rangesSource = "ranges"
	// rangesPerRule is half of the 5,000 source ranges that a rule may have (https://cloud.google.com/vpc/docs/quota), so that a rule
	// can contain both its old and its new ranges during an update.
	rangesPerRule = 2500
	// sourceDigits is the number of hex digits at the end of a rule's name, taken from the hash of its network and source.
	sourceDigits = 12
)

// wantedRules converts a pool's firewall to VPC firewall rules that target the pool's network tag: one for each source pool, one for
// each set of source ranges with the same ports, and the rules that deny everything else.
func (p *Provider) wantedRules(f provider.Firewall) []*compute.Firewall {
	network := p.networkLink(f.Network)
	bySource := map[string]*compute.Firewall{}
	var all []*compute.Firewall
	for _, r := range f.Rules {
		source := r.From.Masked().String()
		if r.Pool != "" {
			source = poolSource + r.Pool
		}
		x := bySource[source]
		if x == nil {
			x = p.newRule(f.Pool, network, source, allowPriority)
			if r.Pool != "" {
				x.SourceTags = []string{poolTag(p.cluster, r.Pool)}
			} else {
				x.SourceRanges = []string{source}
			}
			bySource[source] = x
			all = append(all, x)
		}
		protocol := protocolOf(r)
		var ports []string
		hasPorts := protocol == "tcp" || protocol == "udp"
		allPorts := r.First == 0 && r.Last == 0
		switch {
		case !hasPorts || allPorts:
		case r.First == r.Last:
			ports = []string{strconv.Itoa(int(r.First))}
		default:
			ports = []string{fmt.Sprintf("%d-%d", r.First, r.Last)}
		}
		// Do not merge specific ports into an entry without ports, which means all ports.
		i := slices.IndexFunc(x.Allowed, func(a *compute.FirewallAllowed) bool {
			return a.IPProtocol == protocol && (len(a.Ports) > 0) == (len(ports) > 0)
		})
		if i < 0 {
			x.Allowed = append(x.Allowed, &compute.FirewallAllowed{IPProtocol: protocol, Ports: ports})
		} else {
			x.Allowed[i].Ports = append(x.Allowed[i].Ports, ports...)
		}
	}
	for _, x := range all {
		slices.SortFunc(x.Allowed, func(a, b *compute.FirewallAllowed) int { return cmp.Compare(a.IPProtocol, b.IPProtocol) })
		for _, a := range x.Allowed {
			slices.Sort(a.Ports)
			a.Ports = slices.Compact(a.Ports)
		}
	}
	return append(p.mergeRangeRules(f.Pool, network, all), p.denyRules(f.Pool, network)...)
}

// mergeRangeRules merges single-range rules that allow the same protocols and ports, because a project may have only a few hundred
// rules.
func (p *Provider) mergeRangeRules(pool, network string, all []*compute.Firewall) (merged []*compute.Firewall) {
	current := map[string]*compute.Firewall{} // the merged rule being filled for each key
	for _, x := range all {
		if len(x.SourceRanges) == 0 {
			merged = append(merged, x)
			continue
		}
		key := portsAndFamily(x)
		if current[key] == nil || len(current[key].SourceRanges) == rangesPerRule {
			current[key] = p.newRule(pool, network, rangesSource, allowPriority)
			current[key].Name, current[key].Allowed = x.Name, x.Allowed
			merged = append(merged, current[key])
		}
		current[key].SourceRanges = append(current[key].SourceRanges, x.SourceRanges...)
	}
	return merged
}

// portsAndFamily returns a key that is equal for rules that can be merged: their ports and their IP family, because a rule cannot mix
// IPv4 and IPv6.
func portsAndFamily(x *compute.Firewall) string {
	return fmt.Sprint(strings.Contains(x.SourceRanges[0], ":"), slices.Sorted(slices.Values(allowedPorts(x))))
}

// denyRules returns the rules that deny all other inbound traffic.
func (p *Provider) denyRules(pool, network string) []*compute.Firewall {
	var all []*compute.Firewall
	for _, everywhere := range []string{"0.0.0.0/0", "::/0"} {
		x := p.newRule(pool, network, denySource+everywhere, denyPriority)
		x.SourceRanges, x.Denied = []string{everywhere}, []*compute.FirewallDenied{{IPProtocol: "all"}}
		all = append(all, x)
	}
	return all
}

// newRule returns a rule without sources and protocols. Its name is derived from the immutable fields.
func (p *Provider) newRule(pool, network, source string, priority int64) *compute.Firewall {
	owner := p.owner(network)
	return &compute.Firewall{
		Name:        namePrefix + hash(p.cluster, owner)[:10] + "-" + hash(pool)[:10] + "-" + hash(network, source)[:sourceDigits],
		Description: fmt.Sprintf("provisionr cluster=%s region=%s pool=%s from=%s", p.cluster, owner, pool, source),
		Network:     network, Direction: "INGRESS", Priority: priority, TargetTags: []string{poolTag(p.cluster, pool)},
		ForceSendFields: []string{"Disabled"},
	}
}

// owner identifies this provider in its rules: by region, or by project and region in a shared network.
func (p *Provider) owner(network string) string {
	if projectOf(network) == p.project {
		return p.region
	}
	return p.project + "/" + p.region
}

// description contains the fields of a rule's description, "provisionr cluster=ID region=OWNER pool=POOL from=SOURCE". Ownership is
// recorded there because rules cannot have labels.
type description struct{ pool, from string }

// parseDescription parses a rule's description, and reports whether the rule belongs to this cluster, project and region.
func (p *Provider) parseDescription(x *compute.Firewall) (description, bool) {
	words := strings.Fields(x.Description)
	if len(words) != 5 || !slices.Equal(words[:3], []string{"provisionr", "cluster=" + p.cluster, "region=" + p.owner(x.Network)}) {
		return description{}, false
	}
	pool, hasPool := strings.CutPrefix(words[3], "pool=")
	from, hasFrom := strings.CutPrefix(words[4], "from=")
	return description{pool, from}, hasPool && hasFrom && slices.Equal(x.TargetTags, []string{poolTag(p.cluster, pool)})
}

// ofOtherRegion reports whether another provider of this cluster made a rule.
func (p *Provider) ofOtherRegion(x *compute.Firewall) bool {
	rest, ok := strings.CutPrefix(x.Description, "provisionr cluster="+p.cluster+" region=")
	return ok && !strings.HasPrefix(rest, p.owner(x.Network)+" ")
}

// poolsByTag maps network tags to the pools that are targets or sources of this cluster's rules.
func (p *Provider) poolsByTag(all []*compute.Firewall) map[string]string {
	pools := map[string]string{}
	for _, x := range all {
		if d, ok := p.parseDescription(x); ok {
			pools[poolTag(p.cluster, d.pool)] = d.pool
			if source, ok := strings.CutPrefix(d.from, poolSource); ok {
				pools[poolTag(p.cluster, source)] = source
			}
		}
	}
	return pools
}

// rulesOf converts an API rule to the provider rules that it allows.
func rulesOf(x *compute.Firewall, pools map[string]string) []provider.FirewallRule {
	var rules []provider.FirewallRule
	if x.Disabled {
		return nil
	}
	var sources []provider.FirewallRule
	for _, text := range x.SourceRanges {
		if from, err := netip.ParsePrefix(text); err == nil {
			sources = append(sources, provider.FirewallRule{From: from})
		}
	}
	for _, source := range x.SourceTags {
		sources = append(sources, provider.FirewallRule{Pool: cmp.Or(pools[source], source)})
	}
	for _, r := range sources {
		for _, a := range x.Allowed {
			r.Protocol, r.First, r.Last = provider.Protocol(a.IPProtocol), 0, 0
			if len(a.Ports) == 0 {
				rules = append(rules, r)
			}
			for _, ports := range a.Ports {
				first, last, _ := strings.Cut(ports, "-")
				from, _ := strconv.ParseUint(first, 10, 16)
				to, _ := strconv.ParseUint(cmp.Or(last, first), 10, 16)
				r.First, r.Last = uint16(from), uint16(to)
				rules = append(rules, r)
			}
		}
	}
	return rules
}

// normalizeRule returns a rule in the form that rulesOf would return after a round trip through the API.
func normalizeRule(r provider.FirewallRule) provider.FirewallRule {
	if r.Pool != "" {
		r.From = netip.Prefix{}
	} else {
		r.From = r.From.Masked()
	}
	if r.Protocol = protocolOf(r); r.Protocol == icmp6 {
		r.Protocol = "icmp6"
	}
	if r.Protocol != "tcp" && r.Protocol != "udp" {
		r.First, r.Last = 0, 0
	}
	return r
}

// protocolOf returns the API's name for a rule's protocol. ICMP from an IPv6 range becomes ICMPv6.
func protocolOf(r provider.FirewallRule) string {
	icmpFromIPv6 := r.Protocol == "icmp" && r.Pool == "" && r.From.Addr().Is6()
	if r.Protocol == "icmp6" || icmpFromIPv6 {
		return icmp6
	}
	return r.Protocol
}

// sameRule reports whether an API rule equals the wanted one, ignoring order.
func sameRule(x, wanted *compute.Firewall) bool {
	identity := x.Priority == wanted.Priority && x.Description == wanted.Description && resourcePath(x.Network) == resourcePath(wanted.Network)
	sources := sameElements(x.SourceRanges, wanted.SourceRanges) && sameElements(x.SourceTags, wanted.SourceTags)
	targets := sameElements(x.TargetTags, wanted.TargetTags)
	traffic := sameElements(allowedPorts(x), allowedPorts(wanted)) && len(x.Denied) == len(wanted.Denied)
	editedByHand := x.Disabled || len(x.SourceServiceAccounts)+len(x.TargetServiceAccounts)+len(x.DestinationRanges) > 0
	return identity && sources && targets && traffic && !editedByHand
}

// allowedPorts returns a rule's allowed protocols and ports as comparable strings, such as "tcp 22,80".
func allowedPorts(x *compute.Firewall) []string {
	return namesOf(x.Allowed, func(a *compute.FirewallAllowed) string {
		return provider.Protocol(a.IPProtocol) + " " + strings.Join(slices.Sorted(slices.Values(a.Ports)), ",")
	})
}

func sameElements(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// networkLink returns a network's path, projects/PROJECT/global/networks/NAME.
func (p *Provider) networkLink(n *provisionrv1.Network) string {
	id := cmp.Or(n.GetSpec().GetId(), defaultNetwork)
	if strings.Contains(id, "projects/") {
		return resourcePath(id)
	}
	return "projects/" + p.project + "/global/networks/" + baseName(id)
}
