package workflow

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/manifest/meaning"
	"github.com/provisionr/provisionr/internal/status/runstate"
)

// changedMeaning says how the step that is in progress, or about to begin, would differ from what it meant when the run started. It
// returns "" unless the run was started under the rules of release 0.2.0.
func (p *planner) changedMeaning() string {
	next := len(p.run.GetSteps())
	switch {
	case p.step.GetState() == runstate.Running || p.step.GetState() == runstate.Waiting:
		return meaning.OfRunStep(p.run, int(p.step.GetStep()))
	case p.paused(), p.run.GetOutcome() != "", next == len(p.run.GetSpec().GetSteps()):
		return ""
	}
	return meaning.OfRunStep(p.run, next)
}

// stopForChangedMeaning pauses a run at a step whose meaning has changed, and does so again whenever it is resumed. Once the run is
// cancelled, it gives up the step and its undo, so that the other steps can be undone.
func (p *planner) stopForChangedMeaning() {
	difference := p.changedMeaning()
	if p.run.GetOutcome() != "" {
		w := &wavePlanner{planner: p}
		for _, m := range inState(p.step, runstate.Running, runstate.Settling) {
			w.machine(m).end(runstate.Unknown, "the step was given up")
		}
		p.endStep(runstate.Failed, "it was started under the rules of 0.2.0: "+difference)
		return
	}
	if !p.paused() {
		p.setState(runstate.Paused, fmt.Sprintf("it was started under the rules of 0.2.0, and cannot continue: %s; "+
			"run `provisionr workflow cancel %s`, then review the workflow and apply it again", difference, p.name()))
	}
}
