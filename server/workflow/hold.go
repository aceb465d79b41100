package workflow

import (
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
)

// holds reports whether the machine's commands run under the run's hold: see state.Snapshot.RunHold.
func (p *machinePlanner) holds() bool { return p.inTurns() && p.snapshot.CanHold(p.record) }

// machineStopped is the reason of a machine that was switched off during its steps.
const machineStopped = "the machine has stopped"

// stoppedInTurn reports whether the machine was switched off while the run waits for it. The run then pauses instead of timing out,
// which keeps the machine. A command notices a stop by itself, and some providers list a machine as stopped while it reboots.
func (p *machinePlanner) stoppedInTurn() bool {
	if !findings.Stopped(p.record) || !p.inTurns() || p.stop != "" {
		return false
	}
	if p.record.GetStatus().GetReboot() != nil && !p.due(p.m.GetDeadline().AsTime()) {
		return false
	}
	return p.m.GetState() == runstate.Settling || p.m.GetState() == runstate.Running && !isCommand(p.current())
}

// waitsForHold reports whether a person's hold keeps the machine from starting. Plain commands that a person starts are like exec.
func (p *machinePlanner) waitsForHold() bool {
	acts := slices.ContainsFunc(p.steps, func(s *provisionrv1.MachineStep) bool { return s.GetAction() != "" })
	return p.record.GetStatus().GetHold() != nil && (p.inTurns() || acts || p.run.GetStarter().GetKind() == "workflow")
}

// outwaitHolds extends the default timeout of a step while a person holds one of its machines, or one that uses up their budget.
func (w *wavePlanner) outwaitHolds() {
	if w.spec().GetTimeout() != nil || w.stop != "" {
		return
	}
	for _, m := range inState(w.step, runstate.Waiting) {
		record := w.snapshot.Machine(m.GetId())
		blocker := w.snapshot.Pool(record.GetSpec().GetPool()).GetRollout().GetWait().GetSlot()
		for _, held := range []*provisionrv1.Machine{record, w.snapshot.MachineNamed(blocker)} {
			if until := held.GetStatus().GetHold().GetUntil().AsTime(); until.Add(actionTimeout).After(w.step.GetDeadline().AsTime()) {
				w.editStep().Deadline = w.after(until.Sub(w.now) + stepTimeout)
				return
			}
		}
	}
}

// undoOf returns a machine's part in an undo. One that was left half done counts as started: it keeps its hold and goes first, since the
// others may get no turn while it is down.
func (p *planner) undoOf(m *provisionrv1.MachineRun) *provisionrv1.MachineRun {
	part := &provisionrv1.MachineRun{Id: m.GetId(), Name: m.GetName(), State: runstate.Pending, Attempt: 1}
	if findings.HoldingRun(p.snapshot.RunHold(p.snapshot.Machine(m.GetId()))) == p.name() {
		part.Started = p.after(0)
	}
	return part
}

// warnOfOldAgent warns once in a step that an agent goes on repairing during its commands.
func (p *machinePlanner) warnOfOldAgent() {
	if p.inTurns() && !p.holds() {
		p.warn(fmt.Sprintf("agents that are too old for holds start a stopped service again at once; run `%s`",
			feature.UpgradeCommand(p.record.GetSpec().GetPool())))
	}
}

// warnOfRepairs warns if an agent has started a service again during a step without waves, which holds no machine.
func (w *wavePlanner) warnOfRepairs() {
	if w.inTurns() {
		return
	}
	for e := range w.snapshot.Events(0) {
		subject := state.SubjectOf(e)
		if e.GetReason() != "DriftRepaired" || !strings.HasPrefix(subject, "service/") || e.GetTime().AsTime().Before(w.step.GetStarted().AsTime()) {
			continue
		}
		if slices.ContainsFunc(w.step.GetMachines(), func(m *provisionrv1.MachineRun) bool { return m.GetId() == e.GetMachine() }) {
			w.warn(fmt.Sprintf(`the agent of %s repaired %s during the step; with waves, such as ["1"], it leaves the machine alone`,
				e.GetSlot(), subject))
			return
		}
	}
}

// stillHeld returns why a machine in its turn cannot be called ready yet, or "". The end of a hold reaches its agent after a request to
// verify may have, and its phase follows later still.
func stillHeld(m *provisionrv1.Machine) string {
	if status := m.GetStatus(); status.GetTurn() != nil && !status.GetAgent().GetConverged() && !status.GetAgent().GetFailed() {
		return joinReasons(findings.Name(m)+" has yet to converge", status.GetAgent().GetMessage())
	}
	return ""
}
