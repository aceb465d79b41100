package gce

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
)

// firewallDiff lists the API calls that turn a pool's existing firewall rules into the wanted rules. They must be made in the order of
// the fields, so that traffic that is allowed both before and after is never interrupted.
//
// Example: a rule for port 80 has the source ranges A and B, and a rule for ports 80 and 443 has C and D. B must gain port 443, and D
// must lose all access. The second rule is first widened to B, C and D. Only then is the first rule narrowed to A, and the second to B
// and C.
type firewallDiff struct {
	widen  []*compute.Firewall // rules that gain source ranges
	insert []*compute.Firewall // new rules
	patch  []*compute.Firewall // rules whose ports or other settings change
	narrow []*compute.Firewall // rules that lose source ranges
	remove []*compute.Firewall // rules to delete
	// existing contains the pool's current rules by name.
	existing map[string]*compute.Firewall
}

// diffFirewall compares the pool's existing rules, which it picks from all, with f. If f allows traffic from a pool that has no rules
// yet, the caller must create that pool's rules.
func (p *Provider) diffFirewall(f provider.Firewall, all []*compute.Firewall) firewallDiff {
	d := firewallDiff{existing: map[string]*compute.Firewall{}}
	for _, x := range p.groupOf(f.Pool, all) {
		d.existing[x.Name] = x
	}
	unmatched := maps.Clone(d.existing)
	// reuse pairs each wanted rule with an existing source-range rule for which fits is true, and returns the wanted rules without a
	// match. Updating a rule, unlike creating one, needs no quota. This also merges the rules of version 0.2.0, which had one for each
	// range.
	reuse := func(wanted []*compute.Firewall, fits func(x, wanted *compute.Firewall) bool) []*compute.Firewall {
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(unmatched)), func(name string) bool { return !p.isPlainRangeRule(unmatched[name]) })
		return slices.DeleteFunc(wanted, func(w *compute.Firewall) bool {
			for _, name := range names {
				x := unmatched[name]
				if x == nil || !p.isPlainRangeRule(w) {
					continue
				}
				if resourcePath(x.Network) == w.Network && fits(x, w) {
					d.addUpdate(x, w)
					delete(unmatched, name)
					return true
				}
			}
			return false
		})
	}
	sameRanges := func(x, w *compute.Firewall) bool { return sameElements(x.SourceRanges, w.SourceRanges) }
	samePorts := func(x, w *compute.Firewall) bool { return portsAndFamily(x) == portsAndFamily(w) }
	// Match identical rules first, then rules that differ only in their ranges, then rules that differ only in their ports.
	wanted := reuse(p.wantedRules(f), func(x, w *compute.Firewall) bool { return sameRanges(x, w) && samePorts(x, w) })
	wanted = reuse(wanted, samePorts)
	wanted = reuse(wanted, sameRanges)

	// Match the remaining rules by name, or create them.
	taken := maps.Clone(d.existing)
	for _, w := range wanted {
		if x := unmatched[w.Name]; x != nil && !p.isPlainRangeRule(x) {
			delete(unmatched, w.Name)
			if !sameRule(x, w) {
				d.patch = append(d.patch, w)
			}
			continue
		}
		for taken[w.Name] != nil { // a reused rule keeps its old name, so the name may be in use
			w.Name = w.Name[:len(w.Name)-sourceDigits] + hash(w.Name)[:sourceDigits]
		}
		taken[w.Name] = w
		d.insert = append(d.insert, w)
	}
	d.remove = slices.SortedFunc(maps.Values(unmatched), func(a, b *compute.Firewall) int { return strings.Compare(a.Name, b.Name) })
	return d
}

// addUpdate adds the steps that turn an existing rule into the wanted rule. The two may differ in ranges or in ports, but not in both.
func (d *firewallDiff) addUpdate(existing, wanted *compute.Firewall) {
	wanted.Name = existing.Name
	union := *wanted
	union.SourceRanges = slices.Compact(slices.Sorted(slices.Values(slices.Concat(existing.SourceRanges, wanted.SourceRanges))))
	if len(union.SourceRanges) > len(existing.SourceRanges) {
		d.widen = append(d.widen, &union)
	}
	if len(union.SourceRanges) > len(wanted.SourceRanges) {
		d.narrow = append(d.narrow, wanted)
	}
	if !sameElements(allowedPorts(existing), allowedPorts(wanted)) {
		d.patch = append(d.patch, wanted)
	}
}

// isPlainRangeRule reports whether x is one of this provider's rules that allow source ranges, with no manual changes other than to its
// ranges and ports.
func (p *Provider) isPlainRangeRule(x *compute.Firewall) bool {
	d, ours := p.parseDescription(x)
	isPoolOrDenyRule := strings.HasPrefix(d.from, poolSource) || strings.HasPrefix(d.from, denySource)
	if !ours || isPoolOrDenyRule || len(x.SourceRanges) == 0 {
		return false
	}
	plain := p.newRule(d.pool, x.Network, d.from, allowPriority)
	plain.SourceRanges, plain.Allowed = x.SourceRanges, x.Allowed
	return sameRule(x, plain)
}

// overlap reports whether some packet may match both rules.
func overlap(a, b *compute.Firewall) bool {
	others := rulesOf(b, nil)
	return slices.ContainsFunc(rulesOf(a, nil), func(r provider.FirewallRule) bool { return slices.ContainsFunc(others, r.Overlaps) })
}
