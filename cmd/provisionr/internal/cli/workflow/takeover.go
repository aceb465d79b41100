package workflow

import (
	"fmt"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// stillPausedNotice returns the notice that `workflow approve` or `workflow reject` prints if the run remains paused, and otherwise "".
//
// A run's starter is the user on whose behalf it runs. An approval step with notStarter requires a second person. The notice warns of
// that, because an approver who took the paused run over would become its starter, and their own approval would not count.
func stillPausedNotice(r *provisionrv1.WorkflowRun) string {
	if r.GetState() != runstate.Paused {
		return ""
	}
	note := "the run stays paused: " + render.Clean(r.GetReason()) + "\n"
	if openGate(r).GetApproval().GetNotStarter() {
		note += "anyone who takes the run over becomes its starter, and this step needs the approval of someone other than the starter\n"
	}
	return note
}

// takeoverNotice returns a notice if another user has taken the run over, and otherwise "". That user becomes the run's starter, and so
// cannot approve a step that requires someone other than the starter.
func takeoverNotice(r *provisionrv1.WorkflowRun) string {
	if r.GetTakenOver() == nil {
		return ""
	}
	note := render.Clean(r.GetStarter().GetName()) + " has taken the run over and is now its starter\n"
	if openGate(r).GetApproval().GetNotStarter() {
		note += fmt.Sprintf("the starter's approval does not count, so someone else must approve: `provisionr workflow approve %s`\n",
			r.GetMetadata().GetName())
	}
	return note
}
