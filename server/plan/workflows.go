package plan

import (
	"fmt"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// selectionWarnings names the steps of a workflow, which may be nil, that match no pool.
func selectionWarnings(s *state.Snapshot, w *provisionrv1.Workflow) (warnings []string) {
	mayCreate := false
	for _, step := range w.GetSpec().GetSteps() {
		mayCreate = mayCreate || step.GetApply() != "" || step.GetWorkflow() != nil
		work := step.GetMachines()
		pool, role := literal(work.GetPool()), literal(work.GetRole())
		unknown := pool == "" && role == "" && len(work.GetLabels()) == 0
		if unknown || mayCreate && work.GetPool() != "" {
			continue
		}
		if _, err := s.SelectPools(pool, role, work.GetLabels()); err != nil {
			warnings = append(warnings, fmt.Sprintf("step %s: %v; a step that finds no machine fails", step.GetName(), err))
		}
	}
	return warnings
}

// literal returns the text of a template, or "" if only a run can tell it.
func literal(template string) string {
	if strings.Contains(template, "{{") {
		return ""
	}
	return template
}
