package workflow

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// levelPutBack is the level from which agents know the verbs stop and put-back.
const levelPutBack = 8

// The positions of the commands in [backupFlows.replaceData].
const (
	stopsServices = iota
	replacesData
)

const thisRun = "{{ .Run }}"

// replaceData returns the work of a restore that needs the machine's turn. A command goes on while its agent is down, and then hears of no
// cancellation. So the slow part is a command of its own, after which the servers decide once more.
func (f backupFlows) replaceData(machine []string) *provisionrv1.MachineWork {
	return &provisionrv1.MachineWork{
		Names: machine, Waves: []string{"1"},
		Steps: append(f.run("stop", chosenSnapshot), f.run("restore", chosenSnapshot, thisRun)...),
		Undo:  f.run("put-back", thisRun),
	}
}

// isRestore reports whether a step does or undoes the work of [backupFlows.replaceData].
func (p *planner) isRestore(s *provisionrv1.StepRun) bool {
	undo := p.run.GetSpec().GetSteps()[s.GetStep()].GetMachines().GetUndo()
	return len(undo) == 1 && slices.Equal(undo[0].GetRun(), spec.BackupCommand("put-back", thisRun))
}

// needsUndo reports whether a machine takes part in the undo of a step. Only a cancellation takes a restore back: a run that fails because
// the pool stays unhealthy leaves the data that was asked for.
func (p *planner) needsUndo(s *provisionrv1.StepRun, m *provisionrv1.MachineRun) bool {
	if p.isRestore(s) {
		return p.run.GetOutcome() == runstate.Cancelled && m.GetStep() >= replacesData && knowsPutBack(p.snapshot.Machine(m.GetId()))
	}
	return m.GetStarted() != nil
}

func knowsPutBack(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetAgent().GetLevel() >= levelPutBack
}

// skipsStop reports whether the current command is a stop that the agent is too old for. Its restore stops the services too.
func (p *machinePlanner) skipsStop() bool {
	return p.isRestore(p.step) && !p.step.GetUndoes() && p.m.GetStep() == stopsServices && !knowsPutBack(p.record)
}

// putsBack reports whether a restore is being undone. That waits for no health, since the earlier data is often damaged.
func (p *machinePlanner) putsBack() bool { return p.step.GetUndoes() && p.isRestore(p.step) }

// fateOfData returns what a restore that ends without success adds to its reason, and "" for other runs.
func (p *planner) fateOfData() (fate string) {
	for _, s := range p.run.GetSteps() {
		if !p.isRestore(s) {
			continue
		}
		for _, m := range s.GetMachines() {
			switch {
			case s.GetUndoes():
				if m.GetState() == runstate.Succeeded {
					fate = fmt.Sprintf("; %s has its earlier data", m.GetName())
				}
			case m.GetStep() < replacesData:
				fate = fmt.Sprintf("; the data of %s was not replaced", m.GetName())
			case m.GetStep() > replacesData:
				fate = fmt.Sprintf("; the data of %s was replaced: see `provisionr workflow logs %s`", m.GetName(), p.name())
			case p.run.GetOutcome() == runstate.Cancelled: // A command that has failed says itself what it has left.
				fate = fmt.Sprintf("; the data of %s may have been replaced: see `provisionr workflow logs %s`", m.GetName(), p.name())
			}
		}
	}
	return fate
}
