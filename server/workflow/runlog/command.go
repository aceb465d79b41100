package runlog

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/machine/tasklog"
	"github.com/provisionr/provisionr/internal/status/runstate"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/workflow"
)

// command is one execution of a command on a machine.
type command struct {
	at        position
	step      *provisionrv1.StepRun
	machine   *provisionrv1.MachineRun
	log, text string
	// result is nil while the command runs.
	result *provisionrv1.CommandResult
}

// position locates a command in a workflow run's record: it is command number n of run.Steps[step].Machines[machine], counting from 0.
type position struct{ step, machine, n int }

// lookUp returns the step and the machine at this position. Both are nil if the run does not have them, which happens if the run has been
// deleted or an older snapshot has been restored.
func (at position) lookUp(run *provisionrv1.WorkflowRun) (*provisionrv1.StepRun, *provisionrv1.MachineRun) {
	if at.step >= len(run.GetSteps()) || at.machine >= len(run.GetSteps()[at.step].GetMachines()) {
		return nil, nil
	}
	return run.GetSteps()[at.step], run.GetSteps()[at.step].GetMachines()[at.machine]
}

// result returns the command's result, or nil if it has not ended. exists is true if the command has ended or may be running.
func (at position) result(run *provisionrv1.WorkflowRun) (result *provisionrv1.CommandResult, exists bool) {
	_, m := at.lookUp(run)
	if at.n < len(m.GetResults()) {
		return m.GetResults()[at.n], true
	}
	return nil, at.n == len(m.GetResults()) && m.GetState() == runstate.Running
}

// command returns the command, if it has begun.
func (at position) command(s *state.Snapshot, run *provisionrv1.WorkflowRun) (c command, ok bool) {
	c.at = at
	c.step, c.machine = at.lookUp(run)
	if c.result, ok = at.result(run); c.result != nil {
		c.text = c.result.GetCommand()
		c.log = cmp.Or(c.result.GetLog(), fmt.Sprintf("%s%d.%d.%d", runstate.StoredLog, at.step, at.machine, at.n))
	} else if ok {
		c.log, c.text = workflow.RunningCommand(s, run, c.machine)
	}
	return c, c.log != ""
}

// newPiece returns an empty message of the output stream for this command.
func (c command) newPiece(offset uint64) *provisionrv1.WorkflowOutput {
	return &provisionrv1.WorkflowOutput{
		Step: c.step.GetName(), Undoes: c.step.GetUndoes(), Machine: c.machine.GetName(), Log: c.log, Offset: offset,
	}
}

// batch is the output from one read of a command's log, as messages ("pieces") for the client. next is the offset at which to continue.
type batch struct {
	pieces []*provisionrv1.WorkflowOutput
	next   uint64
	// complete means that the log ends at next.
	complete bool
}

func (b *batch) add(c command, part *agentv1.OutputPart) {
	b.next, b.complete = max(b.next, part.GetOffset()), part.GetComplete()
	for _, chunk := range part.GetChunks() {
		b.next += tasklog.Size(chunk)
		p := c.newPiece(b.next)
		p.Data, p.Stderr = chunk.GetData(), chunk.GetStderr()
		if n := chunk.GetDropped(); n > 0 {
			p.Missing = fmt.Sprintf("%d bytes were not kept", n)
		}
		if len(p.Data) > 0 || p.Missing != "" {
			b.pieces = append(b.pieces, p)
		}
	}
}

// readBatch reads a command's log from offset. If tail is not 0, it returns at most the last tail bytes, starting at a line boundary if
// possible.
func (l *Logs) readBatch(ctx context.Context, c command, offset, tail uint64) (batch, error) {
	b := batch{next: offset}
	part, err := l.read(ctx, c, offset, tail)
	if err != nil {
		return b, err
	}
	b.add(c, part)
	if tail == 0 {
		return b, nil
	}
	start := max(offset, part.GetOffset())
	for !b.complete && len(part.GetChunks()) > 0 && b.next-start < tail {
		if part, err = l.read(ctx, c, b.next, 0); err != nil {
			return batch{next: offset}, err
		}
		b.add(c, part)
	}
	b.keepLast(tail, start > offset)
	return b, nil
}

// keepLast drops all but the last n bytes. It adds a notice if it drops any, or if skipped says that the reader already did.
func (b *batch) keepLast(n uint64, skipped bool) {
	for i, p := range slices.Backward(b.pieces) {
		if size := uint64(len(p.Data)); size <= n {
			n -= size
			continue
		}
		p.Data, b.pieces, skipped = p.Data[uint64(len(p.Data))-n:], b.pieces[i:], true
		// The cut may have split a line. Drop the rest of that line, unless nothing else would remain.
		if _, rest, found := bytes.Cut(p.Data, []byte("\n")); found && (len(rest) > 0 || len(b.pieces) > 1) {
			p.Data = rest
		}
		break
	}
	if skipped && len(b.pieces) > 0 {
		b.pieces[0].Missing = "earlier output is not shown"
	}
}

// fallbackPiece returns the message to send if a command's log cannot be read. It contains the end of the log if that was saved, and
// otherwise the reason.
func (l *Logs) fallbackPiece(ctx context.Context, c command, offset uint64, reason error) *provisionrv1.WorkflowOutput {
	p := c.newPiece(offset)
	p.Missing = reason.Error()
	if part, _ := l.readCopy(ctx, &agentv1.ReadOutput{Task: c.log + tailSuffix}); len(part.GetChunks()) > 0 {
		end := part.GetChunks()[0]
		p.Data, p.Missing = end.GetData(), ""
		if end.GetDropped() > 0 || offset > 0 {
			p.Missing = "only the end of the output could be copied from the machine"
		}
	}
	return p
}
