package gce

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
)

// difference lists the steps that make a group match its rules, in the order in which they must be done. That order keeps open what is
// allowed both before and after.
//
// Example: a rule for port 80 has the ranges A and B, one for 80 and 443 has C and D. B is to get port 443 as well, and D nothing. The
// second rule is widened to B, C and D. Only then is the first narrowed to A, and the second to B and C.
type difference struct {
	widen, insert, patch, narrow, remove []*compute.Firewall
	// was has the group's rules by name.
	was map[string]*compute.Firewall
}

// difference compares a pool's group with f. A source pool that has no group yet is left to the caller.
func (p *Provider) difference(f provider.Firewall, all []*compute.Firewall) difference {
	d := difference{was: map[string]*compute.Firewall{}}
	for _, x := range p.groupOf(f.Pool, all) {
		d.was[x.Name] = x
	}
	left := maps.Clone(d.was)
	// reuse gives each wanted rule a rule for ranges that fits, which needs no quota. This also merges the rules of version 0.2.0, which
	// had one for each range. It returns the wanted rules that got none.
	reuse := func(wanted []*compute.Firewall, fits func(x, wanted *compute.Firewall) bool) []*compute.Firewall {
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(left)), func(name string) bool { return !p.intactRanges(left[name]) })
		return slices.DeleteFunc(wanted, func(w *compute.Firewall) bool {
			for _, name := range names {
				if x := left[name]; x != nil && p.intactRanges(w) && path(x.Network) == w.Network && fits(x, w) {
					d.reuse(x, w)
					delete(left, name)
					return true
				}
			}
			return false
		})
	}
	sameRanges := func(x, w *compute.Firewall) bool { return sameElements(x.SourceRanges, w.SourceRanges) }
	samePorts := func(x, w *compute.Firewall) bool { return portsAndFamily(x) == portsAndFamily(w) }
	wanted := reuse(p.wantedRules(f), func(x, w *compute.Firewall) bool { return sameRanges(x, w) && samePorts(x, w) })
	taken := maps.Clone(d.was)
	for _, w := range reuse(reuse(wanted, samePorts), sameRanges) {
		if x := left[w.Name]; x != nil && !p.intactRanges(x) {
			delete(left, w.Name)
			if !same(x, w) {
				d.patch = append(d.patch, w)
			}
			continue
		}
		for taken[w.Name] != nil { // a rule keeps its name when it is reused
			w.Name = w.Name[:len(w.Name)-sourceDigits] + hash(w.Name)[:sourceDigits]
		}
		taken[w.Name] = w
		d.insert = append(d.insert, w)
	}
	d.remove = slices.SortedFunc(maps.Values(left), func(a, b *compute.Firewall) int { return strings.Compare(a.Name, b.Name) })
	return d
}

// reuse adds the steps that turn x into wanted. They differ in their ranges or their ports, but not in both.
func (d *difference) reuse(x, wanted *compute.Firewall) {
	wanted.Name = x.Name
	both := *wanted
	both.SourceRanges = slices.Compact(slices.Sorted(slices.Values(slices.Concat(x.SourceRanges, wanted.SourceRanges))))
	if len(both.SourceRanges) > len(x.SourceRanges) {
		d.widen = append(d.widen, &both)
	}
	if len(both.SourceRanges) > len(wanted.SourceRanges) {
		d.narrow = append(d.narrow, wanted)
	}
	if !sameElements(allowed(x), allowed(wanted)) {
		d.patch = append(d.patch, wanted)
	}
}

// intactRanges reports whether x is a rule of ours that allows ranges, and in which nothing but ranges and ports was changed by hand.
func (p *Provider) intactRanges(x *compute.Firewall) bool {
	d, ours := p.parseDescription(x)
	if !ours || strings.HasPrefix(d.from, poolSource) || strings.HasPrefix(d.from, denySource) || len(x.SourceRanges) == 0 {
		return false
	}
	plain := p.rule(d.pool, x.Network, d.from, allowPriority)
	plain.SourceRanges, plain.Allowed = x.SourceRanges, x.Allowed
	return same(x, plain)
}

// overlap reports whether some packet may match both rules.
func overlap(a, b *compute.Firewall) bool {
	others := rulesOf(b, nil)
	return slices.ContainsFunc(rulesOf(a, nil), func(r provider.FirewallRule) bool { return slices.ContainsFunc(others, r.Overlaps) })
}
