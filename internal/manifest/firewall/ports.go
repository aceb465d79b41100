package firewall

import (
	"slices"
)

// split divides a port range at the boundaries of the rules' port ranges.
func split(p Ports, rules []Rule) []Ports {
	starts := []uint16{p.First}
	for _, r := range rules {
		for _, q := range r.Ports {
			if p.Contains(q.First) {
				starts = append(starts, q.First)
			}
			if q.Last < p.Last && p.Contains(q.Last+1) {
				starts = append(starts, q.Last+1)
			}
		}
	}
	slices.Sort(starts)
	starts = slices.Compact(starts)
	parts := make([]Ports, len(starts))
	for i, first := range starts {
		parts[i] = Ports{first, p.Last}
		if i+1 < len(starts) {
			parts[i].Last = starts[i+1] - 1
		}
	}
	return parts
}

// covers reports whether one of a rule's port ranges contains p. An empty list means all ports.
func covers(all []Ports, p Ports) bool {
	return len(all) == 0 || slices.ContainsFunc(all, func(q Ports) bool { return q.First <= p.First && p.Last <= q.Last })
}

// mergeAdjacent merges rules that differ only in adjacent or overlapping port ranges.
func mergeAdjacent(rules []Allow) []Allow {
	var order []Allow
	ports := map[Allow][]Ports{}
	for _, r := range rules {
		source := r
		source.Ports = Ports{}
		if ports[source] == nil {
			order = append(order, source)
		}
		ports[source] = append(ports[source], r.Ports)
	}
	var out []Allow
	for _, r := range order {
		all := ports[r]
		slices.SortFunc(all, func(a, b Ports) int { return int(a.First) - int(b.First) })
		r.Ports = all[0]
		for _, p := range all[1:] {
			if int(p.First) <= int(r.Ports.Last)+1 {
				r.Ports.Last = max(r.Ports.Last, p.Last)
				continue
			}
			out = append(out, r)
			r.Ports = p
		}
		out = append(out, r)
	}
	return out
}
