package workflow

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// restoreCommandIndex is the position of the command restore in [backupWorkflowBuilder.replaceData].
const restoreCommandIndex = 1

const thisRun = "{{ .Run }}"

// replaceData returns the disruptive step of restoring a backup: it stops the machine's services and replaces its data. Its undo
// command, put-back, reinstates the previous data.
//
// Stopping is slow, so it is a separate command. A command keeps running while its agent is down, and cannot be cancelled then. The
// split lets the servers check for a cancellation before any data is replaced.
func (f backupWorkflowBuilder) replaceData(machine []string) *provisionrv1.MachineWork {
	return &provisionrv1.MachineWork{
		Names: machine, Waves: []string{"1"},
		Steps: append(f.backupStep("stop", chosenSnapshot), f.backupStep("restore", chosenSnapshot, thisRun)...),
		Undo:  f.backupStep("put-back", thisRun),
	}
}

// isRestore reports whether a step does or undoes the work of [backupWorkflowBuilder.replaceData].
func (p *planner) isRestore(s *provisionrv1.StepRun) bool {
	undo := p.run.GetSpec().GetSteps()[s.GetStep()].GetMachines().GetUndo()
	return len(undo) == 1 && slices.Equal(undo[0].GetRun(), spec.BackupCommand("put-back", thisRun))
}

// needsUndo reports whether a machine takes part in the undo of a step. A restore is undone only if the run was cancelled. If the run
// fails, for example because the pool stays unhealthy, the restored data remains.
func (p *planner) needsUndo(s *provisionrv1.StepRun, m *provisionrv1.MachineRun) bool {
	if p.isRestore(s) {
		return p.run.GetOutcome() == runstate.Cancelled && m.GetStep() >= restoreCommandIndex
	}
	return m.GetStarted() != nil
}

// undoesRestore reports whether a restore is being undone. That undo does not wait for the machine to become healthy, because the previous
// data is often damaged.
func (p *machinePlanner) undoesRestore() bool { return p.step.GetUndoes() && p.isRestore(p.step) }

// restoredDataClause returns a clause for the final message of an unsuccessful restore, saying whether the data was replaced. It returns "" for
// other runs.
func (p *planner) restoredDataClause() (clause string) {
	for _, s := range p.run.GetSteps() {
		if !p.isRestore(s) {
			continue
		}
		for _, m := range s.GetMachines() {
			switch {
			case s.GetUndoes():
				if m.GetState() == runstate.Succeeded {
					clause = fmt.Sprintf("; %s has its earlier data", m.GetName())
				}
			case m.GetStep() < restoreCommandIndex:
				clause = fmt.Sprintf("; the data of %s was not replaced", m.GetName())
			case m.GetStep() > restoreCommandIndex:
				clause = fmt.Sprintf("; the data of %s was replaced: see `provisionr workflow logs %s`", m.GetName(), p.name())
			case p.run.GetOutcome() == runstate.Cancelled: // A failed command reports the state of the data itself.
				clause = fmt.Sprintf("; the data of %s may have been replaced: see `provisionr workflow logs %s`", m.GetName(), p.name())
			}
		}
	}
	return clause
}
