package converge

import "slices"

// Preceding is implemented by resources that come before others which cannot know of them.
type Preceding interface {
	// Before returns kinds. Their resources are treated as if After named this one.
	Before() []string
}

// precede adds the edges of the resources that implement Preceding.
func (g *graph) precede(resources []Resource, byKind map[string][]int) {
	for i, r := range resources {
		first, ok := r.(Preceding)
		if !ok {
			continue
		}
		for _, kind := range first.Before() {
			for _, j := range byKind[kind] {
				g.before[j] = append(slices.Clip(g.before[j]), i) // It may share its array with needs.
				g.needs[j], g.named[j] = append(g.needs[j], i), append(g.named[j], i)
			}
		}
	}
}
