package workflow

import (
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/drill"
	"github.com/provisionr/provisionr/internal/manifest/meaning"
	"github.com/provisionr/provisionr/internal/status/runstate"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// mixedOutput is the warning of a step whose output comes from an agent of 0.2.0.
const mixedOutput = "its output includes standard error, because an agent is too old to tell them apart: `provisionr agents upgrade` mends that"

// Logs keeps the output of commands outside the replicated state.
type Logs interface {
	// Keep copies the log of a task that has ended, as well as it can in a few seconds. The result is nil if the agent gave none.
	Keep(ctx context.Context, machineID, id string, result *agentv1.TaskResult)
}

// RunningCommand returns the ID of the log and the text of the command that a machine of a run's current step is running. Both are
// empty if it runs none, or if the cluster still records output with the result.
func RunningCommand(s *state.Snapshot, run *provisionrv1.WorkflowRun, m *provisionrv1.MachineRun) (log, text string) {
	step := state.CurrentStep(run)
	w := &wavePlanner{planner: &planner{view: view{snapshot: s}, run: run, step: step}, steps: state.MachineSteps(run, step)}
	p := w.machine(m)
	if s.FeatureLevel() < state.LevelOutput || m.GetState() != runstate.Running || !isCommand(p.current()) {
		return "", ""
	}
	if _, err := p.command(); err != nil {
		return "", ""
	}
	return p.attemptID(), p.commandText()
}

func isCommand(s *provisionrv1.MachineStep) bool { return s.GetWait() == nil && s.GetAction() == "" }

// keepLog has the log of a command copied before the planner learns of its end, because the next step may remove the machine.
func (x *executor) keepLog(ctx context.Context, machine string, out outcome) outcome {
	if ctx.Err() == nil && x.Store.Read().FeatureLevel() >= state.LevelOutput {
		x.Logs.Keep(ctx, machine, x.key, out.printed)
		out.log = x.key
	}
	return out
}

// printedBy returns what a task's result says about its output, with secrets masked outside Unmasked.
func printedBy(r *agentv1.TaskResult, used secrets) *agentv1.TaskResult {
	p := &agentv1.TaskResult{
		State: r.GetState(), Logged: r.GetLogged(), Printed: r.GetPrinted(),
		Output: r.GetOutput(), Stdout: r.GetStdout(), StdoutCut: r.GetStdoutCut(), Unmasked: r.GetUnmasked(),
	}
	if !r.GetLogged() { // An agent of 0.2.0 masks nothing, and does not say whether it has cut the output.
		p.Output = []byte(used.redact(string(r.GetOutput())))
		p.Stdout, p.Printed = p.Output, uint64(len(p.Output))
		if len(r.GetOutput()) >= maxOutput {
			p.StdoutCut = 1
		}
	}
	if excess := len(p.Stdout) - maxPassed; excess > 0 {
		p.Stdout, p.StdoutCut = p.Stdout[excess:], p.StdoutCut+uint64(excess)
	}
	return p
}

// referToLog replaces the output in a result by the ID of its log. Standard output stays only if it is what a later step reads.
func (p *machinePlanner) referToLog(result *provisionrv1.CommandResult, out outcome) {
	if out.log == "" {
		return
	}
	result.Output, result.Log, result.Printed = "", out.log, out.printed.GetPrinted()
	if shown := drill.Parse(out.output); shown.Shown != nil && derived(p.snapshot.Workflow(p.run.GetWorkflow())) {
		result.Output = shown.String() // The pool's status repeats it.
	}
	if out.exit != 0 || out.problem != "" || !p.passesOn() {
		return
	}
	printed, unmasked := out.printed, out.printed.GetUnmasked()
	cut := printed.GetPrinted() > uint64(len(printed.GetOutput()))
	if p.writtenFor() == meaning.Old {
		result.Output = out.output
		if cut {
			p.warn("only the last 16 KiB of its output are passed on, as in 0.2.0")
		}
		if unmasked != nil {
			result.SealedOutput = p.vault.seal(&agentv1.UnmaskedOutput{Output: unmasked.Output, Masks: unmasked.Masks})
		}
		return
	}
	result.Stdout, result.StdoutCut = printed.GetStdout(), printed.GetStdoutCut()
	if unmasked != nil {
		result.SealedOutput = p.vault.seal(&agentv1.UnmaskedOutput{
			Stdout: unmasked.Stdout, StdoutCut: unmasked.StdoutCut, Masks: unmasked.Masks,
		})
	}
	switch keysOnStderr := strings.Count(out.output, "=") > strings.Count(string(result.Stdout), "="); {
	case !printed.GetLogged():
		p.warn(mixedOutput)
	case keysOnStderr && !cut:
		result.Output = out.output
	case len(result.Stdout) == 0 && printed.GetPrinted() > 0:
		p.warn("it printed only on standard error, which later steps do not get: if they need it, add 2>&1, or set writtenFor: 0.2.0")
	}
}

// passesOn reports whether a later step reads the output of the current command.
func (p *machinePlanner) passesOn() bool {
	if p.step.GetUndoes() || slices.ContainsFunc(p.steps[p.m.GetStep()+1:], isCommand) {
		return false
	}
	if p.read == nil {
		p.read = new(outputIsRead(p.snapshot, p.run))
	}
	return *p.read
}

// passLimit returns Task.passes for the current command.
func (p *machinePlanner) passLimit() uint32 {
	if p.snapshot.FeatureLevel() < state.LevelSealedOutput || !p.passesOn() {
		return 0
	}
	return uint32(min(maxPassed, max(maxOutput, maxPassedByAll/len(p.step.GetMachines()))))
}
