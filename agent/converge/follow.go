package converge

import (
	"context"
	"fmt"
	"slices"
)

// stage is the progress of one resource in a pass, which is a depth-first walk that checks and applies the resources.
type stage int

const (
	unvisited stage = iota
	begun
	finished
)

// convergeFollowed handles dependencies that are discovered only at run time. For example, the order of two systemd units is known only
// once their packages are installed. The resources that [Change.Follows] names are checked and applied first,
// except any that would create a cycle. A run that only checks skips this step.
func (w *worker) convergeFollowed(ctx context.Context, s *pass, change Change) error {
	if change.Follows == nil || !w.apply {
		return nil
	}
	var names []string
	err := callSafely(ctx, checkTimeout, func(ctx context.Context) (err error) {
		names, err = change.Follows(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot determine what comes first: %w", err)
	}
	for _, name := range names {
		if j := slices.Index(s.graph.names, name); j >= 0 && !s.dependsOnUnfinished(j, make(map[int]bool)) {
			w.visit(ctx, s, j)
		}
	}
	return nil
}

// dependsOnUnfinished reports whether resource i, or one of its direct or indirect predecessors, is begun but not finished.
func (s *pass) dependsOnUnfinished(i int, seen map[int]bool) bool {
	if s.stages[i] != unvisited || seen[i] {
		return s.stages[i] == begun
	}
	seen[i] = true
	return slices.ContainsFunc(s.graph.before[i], func(j int) bool { return s.dependsOnUnfinished(j, seen) })
}
