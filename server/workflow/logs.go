package workflow

import (
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/backupop"
	"github.com/provisionr/provisionr/internal/machine/drill"
	"github.com/provisionr/provisionr/internal/status/runstate"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Logs keeps the output of commands outside the replicated state.
type Logs interface {
	// Keep copies the log of a finished task from the machine. It is best effort, and takes at most a few seconds. result is nil if the
	// agent returned none.
	Keep(ctx context.Context, machineID, id string, result *agentv1.TaskResult)
}

// RunningCommand returns the log ID and the text of the command that m is executing in the run's current step. Both are empty if m is
// not executing a command.
func RunningCommand(s *state.Snapshot, run *provisionrv1.WorkflowRun, m *provisionrv1.MachineRun) (log, text string) {
	step := state.CurrentStep(run)
	w := &wavePlanner{planner: &planner{view: view{snapshot: s}, run: run, step: step}, steps: state.MachineSteps(run, step)}
	p := w.machine(m)
	if m.GetState() != runstate.Running || !isCommand(p.current()) {
		return "", ""
	}
	if _, err := p.command(); err != nil {
		return "", ""
	}
	return p.attemptID(), p.commandText()
}

func isCommand(s *provisionrv1.MachineStep) bool { return s.GetWait() == nil && s.GetAction() == "" }

// saveLog copies a command's log from the machine. It runs before the outcome is reported, because the next step may remove the
// machine.
func (x *executor) saveLog(ctx context.Context, machine string, out outcome) outcome {
	if ctx.Err() == nil {
		x.Logs.Keep(ctx, machine, x.key, out.printed)
		out.log = x.key
	}
	return out
}

// outputFields returns the output fields of a task's result, with Stdout truncated to its last maxPassed bytes. Secrets are masked in
// every field except Unmasked.
func outputFields(r *agentv1.TaskResult) *agentv1.TaskResult {
	p := &agentv1.TaskResult{
		State: r.GetState(), Printed: r.GetPrinted(),
		Output: r.GetOutput(), Stdout: r.GetStdout(), StdoutCut: r.GetStdoutCut(), Unmasked: r.GetUnmasked(),
	}
	if excess := len(p.Stdout) - maxPassed; excess > 0 {
		p.Stdout, p.StdoutCut = p.Stdout[excess:], p.StdoutCut+uint64(excess)
	}
	return p
}

// replaceOutputWithLogID replaces the output in result with the ID of the command's log, to keep the replicated state small. It retains the output
// only if a later step reads it. Output that contains secrets is then also stored unmasked and encrypted, in SealedOutput.
func (p *machinePlanner) replaceOutputWithLogID(result *provisionrv1.CommandResult, out outcome) {
	if out.log == "" {
		return
	}
	result.Output, result.Log, result.Printed = "", out.log, out.printed.GetPrinted()
	if shown := drill.Parse(out.output); shown.Shown != nil && p.current().GetBackup().GetAction() == string(backupop.Drill) {
		result.Output = shown.String() // The pool's status shows the result of a backup drill.
	}
	if out.exit != 0 || out.problem != "" || !p.outputIsNeeded() {
		return
	}
	printed, unmasked := out.printed, out.printed.GetUnmasked()
	truncated := printed.GetPrinted() > uint64(len(printed.GetOutput()))
	result.Stdout, result.StdoutCut = printed.GetStdout(), printed.GetStdoutCut()
	if unmasked != nil {
		result.SealedOutput = p.vault.seal(&agentv1.UnmaskedOutput{
			Stdout: unmasked.Stdout, StdoutCut: unmasked.StdoutCut, Masks: unmasked.Masks,
		})
	}
	// Later steps can also read KEY=VALUE lines from standard error, so retain the combined output if it may have more of them.
	switch keysOnStderr := strings.Count(out.output, "=") > strings.Count(string(result.Stdout), "="); {
	case keysOnStderr && !truncated:
		result.Output = out.output
	case len(result.Stdout) == 0 && printed.GetPrinted() > 0:
		p.warn("it printed only on standard error, which later steps do not get: if they need it, add 2>&1")
	}
}

// outputIsNeeded reports whether a later step reads the output of the current command.
func (p *machinePlanner) outputIsNeeded() bool {
	// A step's output is that of its last command, and undo steps pass on no output.
	if p.step.GetUndoes() || slices.ContainsFunc(p.steps[p.m.GetStep()+1:], isCommand) {
		return false
	}
	if p.cachedOutputIsRead == nil {
		p.cachedOutputIsRead = new(outputIsRead(p.snapshot, p.run))
	}
	return *p.cachedOutputIsRead
}

// passLimit returns how many bytes of the current command's output the agent should return for later steps, or 0 if none are needed.
func (p *machinePlanner) passLimit() uint32 {
	if !p.outputIsNeeded() {
		return 0
	}
	return uint32(min(maxPassed, max(maxOutput, maxPassedByAll/len(p.step.GetMachines()))))
}
