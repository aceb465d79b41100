package runlog

import (
	"context"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/workflow"
)

const (
	// fillTail limits the output that Fill adds for one command, and maxFilled the total for a run, in bytes.
	fillTail  = 16 << 10
	maxFilled = 32 << 20
	// fillTimeout bounds the reading from other servers and from agents.
	fillTimeout = 5 * time.Second
)

// Fill sets the Output fields of a run's commands and steps, which the stored run omits, to the ends of their logs. It modifies the
// run's steps, machines and results, so the caller must pass copies.
func (l *Logs) Fill(ctx context.Context, run *provisionrv1.WorkflowRun) {
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	room := uint64(maxFilled)
	for _, step := range run.GetSteps() {
		var group errgroup.Group
		group.SetLimit(maxReaders)
		// The step's output combines the last results of its successful machines.
		lastResults := make([]*provisionrv1.CommandResult, len(step.GetMachines()))
		for i, m := range step.GetMachines() {
			for n, result := range m.GetResults() {
				size := min(result.GetPrinted(), fillTail)
				if result.GetLog() == "" {
					continue
				} else if size > room {
					result.Output = "[left out: see `provisionr workflow logs`]"
					continue
				}
				room -= size
				group.Go(func() error {
					stdout := l.fillCommand(ctx, command{step: step, machine: m, log: result.GetLog(), result: result})
					if m.GetState() == runstate.Succeeded && n == len(m.GetResults())-1 {
						lastResults[i] = &provisionrv1.CommandResult{Log: result.GetLog(), Stdout: stdout}
					}
					return nil
				})
			}
		}
		_ = group.Wait() // Nothing returns an error.
		if step.GetState() != runstate.Succeeded || step.GetOutput() != "" {
			continue
		}
		step.Output, _ = workflow.CombinedOutput(lastResults)
		// The output of a step that called a workflow is the output of that run's last step.
		if child := l.config.State.Read().Run(step.GetHandle()); child != nil && child.GetParent() == run.GetMetadata().GetName() {
			last := state.ShallowCopy(child)
			last.Steps = []*provisionrv1.StepRun{proto.CloneOf(state.CurrentStep(child))}
			l.Fill(ctx, last)
			step.Output = last.Steps[0].GetOutput()
		}
	}
}

// fillCommand sets a command's result.Output to the end of its log, and returns the part of it that came from standard output.
func (l *Logs) fillCommand(ctx context.Context, c command) (stdout []byte) {
	b, err := l.readBatch(ctx, c, 0, fillTail)
	if err != nil {
		b.pieces = append(b.pieces, l.fallbackPiece(ctx, c, 0, err))
		if len(b.pieces[0].GetData()) == 0 {
			c.result.Output = "[" + err.Error() + "]"
			return nil
		}
	}
	var all []byte
	for _, p := range b.pieces {
		if all = append(all, p.GetData()...); !p.GetStderr() {
			stdout = append(stdout, p.GetData()...)
		}
	}
	c.result.Output = strings.ToValidUTF8(string(all), "?")
	return stdout
}
