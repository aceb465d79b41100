package workflow

import (
	"cmp"
	"strings"

	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/server/state"
)

// stopForLostRight pauses a run because the user who started it has lost the permission to run it. It stops the work in progress and
// starts nothing new, not even an undo. Another user can then take the run over, and finish or undo it. The pause ends the run's holds
// on machines, so their agents restart any services that it stopped.
func (p *planner) stopForLostRight() {
	p.stopReason = "its starter has lost the right to run it"
	switch {
	case p.step.GetState() != runstate.Running:
	case p.spec().GetMachines() != nil:
		p.interruptMachines()
	case p.spec().GetCall() != nil, p.spec().GetRundeck() != nil: // Other kinds of steps are safe to resume.
		if reason, done := p.abortStep(); done {
			p.endStep(runstate.Unknown, reason)
		}
	}
	note := state.TakeOverNote(p.run)
	earlierReason, hasNote := strings.CutSuffix(p.run.GetReason(), note)
	switch stopped := p.change == nil && len(p.operations) == 0; {
	case stopped && p.run.GetOutcome() != "" && p.snapshot.FeatureLevel() < state.LevelRunRights: // Older servers support no takeover.
		c := p.editRun()
		c.State, c.Reason = p.run.GetOutcome(), earlierReason+"; no further undo steps ran, because "+p.stopReason
	case !hasNote || !p.paused():
		p.setState(runstate.Paused, text.Clip(cmp.Or(earlierReason, "before its first step"), maxReason)+note)
	case stopped:
		p.request(p.id("starter", p.run.GetSince().AsTime().UnixNano()), notify("run "+p.name()+" is paused: "+p.run.GetReason()))
	}
}

// interruptMachines stops the work on the machines of the current step, in such a way that a retry repeats what was interrupted.
func (p *planner) interruptMachines() {
	w := &wavePlanner{planner: p, work: p.spec().GetMachines(), steps: state.MachineSteps(p.run, p.step)}
	busy := inState(p.step, runstate.Waiting, runstate.Running)
	for _, m := range busy {
		machine := w.machine(m)
		machine.advance()
		switch {
		case machine.m.GetState() != runstate.Failed:
		case p.step.GetUndoes(): // Users cannot retry an undo, so it must continue when the run is resumed.
			machine.set(runstate.Pending, p.stopReason)
			machine.m.Attempt, machine.m.Ended = machine.m.GetAttempt()+1, nil
		default:
			machine.set(runstate.Unknown, p.stopReason)
		}
	}
	if len(busy) == 0 && len(inState(p.step, runstate.Unknown)) > 0 && p.run.GetOutcome() == "" {
		p.endStep(runstate.Unknown, p.stopReason+w.progress())
	}
}
