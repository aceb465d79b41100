package console

import (
	"slices"

	"github.com/provisionr/provisionr/internal/status/plantext"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// planView is the preview of a change, with the same text as the CLI prints.
type planView struct {
	plantext.Plan
	// Full is the plan's body with all fields and details. It is nil if Body already shows everything.
	Full []plantext.Line
}

func viewOfPlan(writer plantext.Writer, changes ...*provisionrv1.Change) *planView {
	view := &planView{Plan: writer.Plan(changes)}
	if full := (plantext.Writer{Whole: true, Details: true}).Plan(changes).Body; !slices.Equal(full, view.Body) {
		view.Full = full
	}
	return view
}

// viewOfStep formats the changes of a workflow step. It shows every field, because an approver has no manifest to look at.
func viewOfStep(changes []*provisionrv1.Change) *planView {
	return viewOfPlan(plantext.Writer{Whole: true}, changes...)
}
