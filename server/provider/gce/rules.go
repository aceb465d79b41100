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
	// poolSource marks a source that is a pool's tag, denySource a rule that denies.
	poolSource = "pool:"
	denySource = "deny:"
	// rangesSource marks a rule that allows ranges.
	rangesSource = "ranges"
	// rangesPerRule is half of the 5,000 that a rule may have (https://cloud.google.com/vpc/docs/quota), so that its old and its new
	// ranges fit together.
	rangesPerRule = 2500
	// sourceDigits end the name of a rule.
	sourceDigits = 12
)

// wantedRules returns the rules of a group: one for each source pool, one for all ranges with the same ports, and the deny rules.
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
			x = p.rule(f.Pool, network, source, allowPriority)
			if r.Pool != "" {
				x.SourceTags = []string{tag(p.cluster, r.Pool)}
			} else {
				x.SourceRanges = []string{source}
			}
			bySource[source] = x
			all = append(all, x)
		}
		protocol := protocolOf(r)
		var ports []string
		switch {
		case protocol != "tcp" && protocol != "udp" || r.First == 0 && r.Last == 0:
		case r.First == r.Last:
			ports = []string{strconv.Itoa(int(r.First))}
		default:
			ports = []string{fmt.Sprintf("%d-%d", r.First, r.Last)}
		}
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
	return append(p.shareRanges(f.Pool, network, all), p.denials(f.Pool, network)...)
}

// shareRanges merges the rules of single ranges that allow the same, because a project may have only a few hundred rules.
func (p *Provider) shareRanges(pool, network string, all []*compute.Firewall) (merged []*compute.Firewall) {
	open := map[string]*compute.Firewall{}
	for _, x := range all {
		if len(x.SourceRanges) == 0 {
			merged = append(merged, x)
			continue
		}
		key := portsAndFamily(x)
		if open[key] == nil || len(open[key].SourceRanges) == rangesPerRule {
			open[key] = p.rule(pool, network, rangesSource, allowPriority)
			open[key].Name, open[key].Allowed = x.Name, x.Allowed
			merged = append(merged, open[key])
		}
		open[key].SourceRanges = append(open[key].SourceRanges, x.SourceRanges...)
	}
	return merged
}

// portsAndFamily is equal for the rules whose ranges can share one. A rule cannot mix IPv4 and IPv6.
func portsAndFamily(x *compute.Firewall) string {
	return fmt.Sprint(strings.Contains(x.SourceRanges[0], ":"), slices.Sorted(slices.Values(allowed(x))))
}

// denials returns the rules that deny all other inbound traffic.
func (p *Provider) denials(pool, network string) []*compute.Firewall {
	var all []*compute.Firewall
	for _, everywhere := range []string{"0.0.0.0/0", "::/0"} {
		x := p.rule(pool, network, denySource+everywhere, denyPriority)
		x.SourceRanges, x.Denied = []string{everywhere}, []*compute.FirewallDenied{{IPProtocol: "all"}}
		all = append(all, x)
	}
	return all
}

// rule returns a rule without sources and protocols. Its name is derived from the immutable fields.
func (p *Provider) rule(pool, network, source string, priority int64) *compute.Firewall {
	owner := p.owner(network)
	return &compute.Firewall{
		Name:        namePrefix + hash(p.cluster, owner)[:10] + "-" + hash(pool)[:10] + "-" + hash(network, source)[:sourceDigits],
		Description: fmt.Sprintf("provisionr cluster=%s region=%s pool=%s from=%s", p.cluster, owner, pool, source),
		Network:     network, Direction: "INGRESS", Priority: priority, TargetTags: []string{tag(p.cluster, pool)},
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

// description is the parsed description of a rule.
type description struct{ pool, from string }

// parseDescription reads the description of a rule of this cluster, project and region.
func (p *Provider) parseDescription(x *compute.Firewall) (description, bool) {
	words := strings.Fields(x.Description)
	if len(words) != 5 || words[0] != "provisionr" || words[1] != "cluster="+p.cluster || words[2] != "region="+p.owner(x.Network) {
		return description{}, false
	}
	pool, one := strings.CutPrefix(words[3], "pool=")
	from, two := strings.CutPrefix(words[4], "from=")
	return description{pool, from}, one && two && slices.Equal(x.TargetTags, []string{tag(p.cluster, pool)})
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
			pools[tag(p.cluster, d.pool)] = d.pool
			if source, ok := strings.CutPrefix(d.from, poolSource); ok {
				pools[tag(p.cluster, source)] = source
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

// normal is a rule as rulesOf would return it.
func normal(r provider.FirewallRule) provider.FirewallRule {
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

// protocolOf is the API's name: ICMP of an IPv6 source is another protocol.
func protocolOf(r provider.FirewallRule) string {
	if r.Protocol == "icmp6" || r.Protocol == "icmp" && r.Pool == "" && r.From.Addr().Is6() {
		return icmp6
	}
	return r.Protocol
}

// same reports whether an API rule equals the wanted one, ignoring order.
func same(x, wanted *compute.Firewall) bool {
	identity := x.Priority == wanted.Priority && x.Description == wanted.Description && path(x.Network) == path(wanted.Network)
	sources := sameElements(x.SourceRanges, wanted.SourceRanges) && sameElements(x.SourceTags, wanted.SourceTags)
	targets := sameElements(x.TargetTags, wanted.TargetTags)
	traffic := sameElements(allowed(x), allowed(wanted)) && len(x.Denied) == len(wanted.Denied)
	editedByHand := x.Disabled || len(x.SourceServiceAccounts)+len(x.TargetServiceAccounts)+len(x.DestinationRanges) > 0
	return identity && sources && targets && traffic && !editedByHand
}

func allowed(x *compute.Firewall) []string {
	return namesOf(x.Allowed, func(a *compute.FirewallAllowed) string {
		return provider.Protocol(a.IPProtocol) + " " + strings.Join(slices.Sorted(slices.Values(a.Ports)), ",")
	})
}

func sameElements(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// networkLink is the URL of a network from projects/ on.
func (p *Provider) networkLink(n *provisionrv1.Network) string {
	id := cmp.Or(n.GetSpec().GetId(), defaultNetwork)
	if strings.Contains(id, "projects/") {
		return path(id)
	}
	return "projects/" + p.project + "/global/networks/" + base(id)
}
