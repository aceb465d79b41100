package poolview

import (
	"github.com/provisionr/provisionr/internal/machine/drill"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// drillResult returns what a successful drill (a test restore of a backup) has verified, and what it has not. It parses the output of
// the run's last command.
func drillResult(run *provisionrv1.WorkflowRun) (shown, notShown []string) {
	var last drill.Result
	for _, m := range run.Steps[len(run.Steps)-1].GetMachines() {
		for _, command := range m.GetResults() {
			last = drill.Parse(command.GetOutput())
		}
	}
	return last.Shown, last.NotShown
}
