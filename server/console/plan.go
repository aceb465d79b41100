package console

import (
	"slices"

	"github.com/provisionr/provisionr/internal/status/plantext"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// planView is a plan in the words of the command line.
type planView struct {
	plantext.Plan
	// Full is the body with nothing left out, if that differs.
	Full []plantext.Line
}

func viewOfPlan(words plantext.Writer, changes ...*provisionrv1.Change) *planView {
	view := &planView{Plan: words.Plan(changes)}
	if full := (plantext.Writer{Whole: true, Details: true}).Plan(changes).Body; !slices.Equal(full, view.Body) {
		view.Full = full
	}
	return view
}

// viewOfStep shows every field that a step of a workflow changes, because an approver has no manifest to look at.
func viewOfStep(changes []*provisionrv1.Change) *planView {
	return viewOfPlan(plantext.Writer{Whole: true}, changes...)
}
