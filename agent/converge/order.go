package converge

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
)

// Order sorts resources topologically by their traits, and otherwise keeps their order. Duplicate names and cycles are errs.Invalid.
func Order(resources []Resource) ([]Resource, error) {
	ordered, _, err := order(resources)
	return ordered, err
}

// order is like Order, and also returns the traits of the sorted resources.
func order(resources []Resource) (ordered []Resource, orderedTraits []Traits, err error) {
	traits := make([]Traits, len(resources))
	for i, r := range resources {
		traits[i] = r.Traits()
	}
	graph, err := newGraph(resources, traits)
	if err != nil {
		return nil, nil, err
	}
	done := make([]bool, len(resources))
	for len(ordered) < len(resources) {
		next := slices.IndexFunc(graph.before, func(before []int) bool { return before != nil && allDone(before, done) })
		if next < 0 {
			return nil, nil, errs.New(errs.Invalid, "cannot order resources: dependency cycle %s", strings.Join(graph.cycle(done), " -> "))
		}
		ordered, orderedTraits = append(ordered, resources[next]), append(orderedTraits, traits[next])
		done[next] = true
		graph.before[next] = nil
	}
	return ordered, orderedTraits, nil
}

// graph is the dependency graph of resources. All slices are indexed by resource, and the inner slices contain such indices.
type graph struct {
	names  []string
	index  map[string]int // the position of each name
	before [][]int        // all predecessors
	needs  [][]int        // the predecessors whose failure blocks the resource
	named  [][]int        // the subset of needs that the resource lists by name instead of by kind
}

func newGraph(resources []Resource, traits []Traits) (*graph, error) {
	n := len(resources)
	g := &graph{names: make([]string, n), before: make([][]int, n), needs: make([][]int, n), named: make([][]int, n)}
	g.index = make(map[string]int, n)
	byKind := make(map[string][]int)
	for i, r := range resources {
		name := r.Name()
		if _, twice := g.index[name]; twice {
			return nil, errs.New(errs.Invalid, "cannot order resources: %s is listed twice", name)
		}
		g.names[i], g.index[name] = name, i
		byKind[kindOf(name)] = append(byKind[kindOf(name)], i)
	}
	for i, t := range traits {
		g.before[i] = []int{}
		for _, after := range t.After {
			if j, ok := g.index[after]; ok {
				g.before[i], g.named[i] = append(g.before[i], j), append(g.named[i], j)
				continue
			}
			for _, j := range byKind[after] {
				if j != i {
					g.before[i] = append(g.before[i], j)
				}
			}
		}
		slices.Sort(g.before[i])
		g.before[i] = slices.Compact(g.before[i])
		g.needs[i] = slices.DeleteFunc(slices.Clone(g.before[i]), func(j int) bool {
			return slices.Contains(t.Regardless, g.names[j]) || slices.Contains(t.Regardless, kindOf(g.names[j]))
		})
		g.named[i] = slices.DeleteFunc(g.named[i], func(j int) bool { return !slices.Contains(g.needs[i], j) })
	}
	g.addBeforeEdges(traits, byKind)
	return g, nil
}

// addBeforeEdges adds the edges that [Traits.Before] declares.
func (g *graph) addBeforeEdges(traits []Traits, byKind map[string][]int) {
	for i, t := range traits {
		for _, kind := range t.Before {
			for _, j := range byKind[kind] {
				g.before[j] = append(g.before[j], i)
				g.needs[j], g.named[j] = append(g.needs[j], i), append(g.named[j], i)
			}
		}
	}
}

// cycle returns a cycle among the resources that could not be placed.
func (g *graph) cycle(done []bool) []string {
	var walk []int
	at := slices.Index(done, false)
	for !slices.Contains(walk, at) {
		walk = append(walk, at)
		next := slices.IndexFunc(g.before[at], func(j int) bool { return !done[j] })
		at = g.before[at][next]
	}
	walk = append(walk[slices.Index(walk, at):], at)
	names := make([]string, len(walk))
	for i, j := range walk {
		names[i] = g.names[j]
	}
	return names
}

func allDone(indices []int, done []bool) bool {
	return !slices.ContainsFunc(indices, func(i int) bool { return !done[i] })
}

// kindOf returns the part of a name before the first slash.
func kindOf(name string) string {
	kind, _, _ := strings.Cut(name, "/")
	return kind
}
