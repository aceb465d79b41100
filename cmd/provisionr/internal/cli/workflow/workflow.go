package workflow

import (
	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
)

// Exit codes of a command that follows a run.
const (
	exitStopped session.Exit = 3
	exitLost    session.Exit = 4
)

const exitCodes = `The exit code is 0 if the run succeeded, 1 if it failed, 3 if it was rejected, cancelled or expired, and 4 if contact with
the servers was lost while the run continues.`

// New returns the command `workflow`.
func New(o *session.Options) *cobra.Command {
	c := session.Group("workflow", "Run, approve and inspect workflows",
		newWorkflowList(o), newWorkflowTriggers(o), newWorkflowInstall(o), newWorkflowDelete(o),
		newWorkflowSuspend(o), newWorkflowUnsuspend(o), newWorkflowAcknowledge(o),
		newWorkflowRun(o), newWorkflowRuns(o), newWorkflowShow(o), newWorkflowLogs(o), newWorkflowFiles(o),
		newWorkflowAnswer(o, true), newWorkflowAnswer(o, false),
		newWorkflowSteer(o, "pause", "Pause a run; machines that have started finish their steps"),
		newWorkflowSteer(o, "resume", "Resume a paused run"),
		newWorkflowSteer(o, "retry", "Repeat the failed or unknown command that paused a run"),
		newWorkflowSteer(o, "skip", "Continue a paused run without the machines or the step that failed"),
		newWorkflowSteer(o, "cancel", "Cancel a run: kill its commands and run its undo steps"))
	c.Long = `Run, approve and inspect workflows: multi-step operations on machines, with approvals in between.

A workflow is a manifest of kind Workflow. ` + "`provisionr workflow list`" + ` shows the installed and the built-in ones. The servers
execute a run, so it continues when this command exits or the leader changes.`
	return c
}
