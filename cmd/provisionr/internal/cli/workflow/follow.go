package workflow

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/runstate"
)

const (
	// maxOutage is how long following a run continues without an answer from any server.
	maxOutage = 5 * time.Minute
	// cancelWithin bounds the calls that are made after an interrupt.
	cancelWithin = 10 * time.Second
)

// followFlags control how a run is followed.
type followFlags struct{ detach, lines, cancel bool }

// startContext returns the context of the call that starts a run. With --cancel-on-signal it briefly outlives an interrupt, because only
// the response names the run to cancel.
func (f followFlags) startContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if !f.cancel {
		return context.WithCancel(ctx)
	}
	call, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(cancelWithin, cancel) })
	return call, func() {
		stop()
		cancel()
	}
}

// followRun shows a run until it ends, and turns its end into an exit code.
func (f followFlags) followRun(ctx context.Context, c *session.Client, s render.Streams, name string) error {
	if f.detach {
		fmt.Fprintf(s.Out, "run %s continues in the background: `provisionr workflow show %s`\n", name, name)
		return nil
	}
	var show func(r *provisionrv1.WorkflowRun)
	if width, height, ok := render.TerminalSize(s.Out); ok && !f.lines {
		drawn := 0
		show = func(r *provisionrv1.WorkflowRun) {
			lines := renderRun(r, render.Colours(s.Out))
			if r.GetEnded() == nil && len(lines) > height-1 {
				lines = lines[len(lines)-height+1:]
			}
			for i := range lines {
				if r.GetEnded() == nil {
					lines[i] = render.Short(lines[i], width-1)
				}
			}
			io.WriteString(s.Out, render.EraseLines(drawn)+strings.Join(lines, "\n")+"\n")
			drawn = len(lines)
		}
	} else {
		log := newRunLog()
		show = func(r *provisionrv1.WorkflowRun) {
			for _, line := range log.update(r) {
				fmt.Fprintln(s.Out, line)
			}
		}
	}
	revision, reached := uint64(0), time.Now()
	for {
		r, err := c.Workflows.GetWorkflowRun(ctx, &provisionrv1.GetWorkflowRunRequest{Name: name, Revision: revision, Wait: durationpb.New(20 * time.Second)})
		switch {
		case ctx.Err() != nil:
			return f.interrupted(c, s, name)
		case err == nil:
			revision, reached = r.GetRevision(), time.Now()
			show(r)
			if r.GetEnded() != nil {
				return exitCodeOf(r)
			}
		case errs.Is(errs.FromRPC(err), errs.Unavailable), errs.Is(errs.FromRPC(err), errs.Timeout):
			if time.Since(reached) > maxOutage {
				fmt.Fprintf(s.Err, "no server could be reached for %s: run %s continues in the background\n", maxOutage, name)
				return exitLost
			}
			session.Pause(ctx, time.Second)
		default:
			return err
		}
	}
}

func (f followFlags) interrupted(c *session.Client, s render.Streams, name string) error {
	if !f.cancel {
		fmt.Fprintf(s.Err, "stopped following: run %s continues\nhint: `provisionr workflow cancel %s` ends it\n", name, name)
		return session.ExitInterrupted
	}
	ctx, cancel := context.WithTimeout(context.Background(), cancelWithin)
	defer cancel()
	if _, err := c.Workflows.SteerWorkflowRun(ctx, &provisionrv1.SteerWorkflowRunRequest{Name: name, Action: "cancel", Reason: "the command that followed it was interrupted"}); err != nil {
		fmt.Fprintf(s.Err, "cannot cancel run %s: %v\n", name, errs.FromRPC(err))
		return exitLost
	}
	fmt.Fprintf(s.Err, "cancelled run %s\n", name)
	return exitStopped
}

func exitCodeOf(r *provisionrv1.WorkflowRun) error {
	switch r.GetState() {
	case runstate.Succeeded:
		return nil
	case runstate.Failed:
		return session.ExitError
	}
	return exitStopped
}

// renderRun renders a run: its steps, their approvals, and the machines of the current step and of steps that failed.
func renderRun(r *provisionrv1.WorkflowRun, colour bool) []string {
	lines := []string{render.Clean(runstate.Describe(r.GetMetadata().GetName(), r.GetState(), r.GetReason()))}
	t := render.Table{}
	begun := 0
	for i, s := range r.GetSteps() {
		what := s.GetName()
		if s.GetUndoes() {
			what = "undo " + what
		} else {
			begun = int(s.GetStep()) + 1
		}
		t.Add("  "+what, render.StateCell(s.GetState()), elapsed(s.GetStarted().AsTime(), s.GetEnded().AsTime(), s.GetEnded() != nil), render.Clean(s.GetReason()))
		for _, warning := range s.GetWarnings() {
			t.Add("", "", "", render.Clean("warning: "+warning))
		}
		for _, a := range s.GetGate().GetAnswers() {
			t.Add("", "", "", render.Clean(answerLine(a)))
		}
		if i == len(r.GetSteps())-1 || s.GetState() == runstate.Failed {
			for _, m := range s.GetMachines() {
				t.Add("    "+m.GetName(), render.StateCell(m.GetState()), elapsed(m.GetStarted().AsTime(), m.GetEnded().AsTime(), m.GetEnded() != nil), render.Clean(m.GetReason()))
			}
		}
	}
	if r.GetEnded() == nil && r.GetOutcome() == "" {
		for _, s := range r.GetSpec().GetSteps()[min(begun, len(r.GetSpec().GetSteps())):] {
			t.Add("  "+s.GetName(), render.StateCell(runstate.Pending), "", "")
		}
	}
	return slices.Concat(lines, t.Lines(colour), approvalRequest(r))
}

// openGate returns the approval that a run is waiting for, or nil.
func openGate(r *provisionrv1.WorkflowRun) *provisionrv1.Gate {
	if n := len(r.GetSteps()); n > 0 && r.GetOutcome() == "" && r.GetSteps()[n-1].GetState() == runstate.Waiting {
		return r.GetSteps()[n-1].GetGate()
	}
	return nil
}

// approvalRequest renders the open approval of a run, if any, with the commands that answer it.
func approvalRequest(r *provisionrv1.WorkflowRun) (lines []string) {
	for _, line := range openGate(r).GetShown() {
		lines = append(lines, "| "+render.Clean(line))
	}
	if name := r.GetMetadata().GetName(); len(lines) > 0 {
		lines = append(lines, "provisionr workflow approve "+name, "provisionr workflow reject "+name+" --message WHY")
	}
	return lines
}

func answerLine(a *provisionrv1.ApprovalAnswer) string {
	verb := "rejected"
	if a.GetApproved() {
		verb = "approved"
	}
	line := fmt.Sprintf("%s by %s from %s at %s: %s", verb, a.GetCaller().GetName(), a.GetFrom(), a.GetTime().AsTime().Format(time.RFC3339), a.GetComment())
	return strings.TrimSuffix(line, ": ")
}

func elapsed(from, to time.Time, ended bool) string {
	if from.Unix() <= 0 {
		return ""
	}
	if !ended {
		to = time.Now()
	}
	return to.Sub(from).Round(time.Second).String()
}

// runLog turns successive revisions of a run into lines, each printed once.
type runLog struct {
	printed map[string]bool
	// tails holds the output last seen of each attempt at a step. That of a Rundeck job is a moving window over its log.
	tails map[string][]string
	lines []string
}

func newRunLog() *runLog { return &runLog{printed: map[string]bool{}, tails: map[string][]string{}} }

// update returns the lines that are new in this revision.
func (l *runLog) update(r *provisionrv1.WorkflowRun) []string {
	l.lines = nil
	for i, s := range r.GetSteps() {
		l.step(i, s)
	}
	l.once("state "+r.GetState()+r.GetSince().String(), runstate.Describe(r.GetMetadata().GetName(), r.GetState(), r.GetReason()))
	l.once("asked "+openGate(r).GetAsked().String(), approvalRequest(r)...)
	return l.lines
}

func (l *runLog) once(key string, lines ...string) {
	if !l.printed[key] {
		l.printed[key] = true
		l.add(lines)
	}
}

func (l *runLog) add(lines []string) {
	for _, line := range lines {
		l.lines = append(l.lines, render.Clean(strings.TrimSuffix(line, ": ")))
	}
}

func (l *runLog) step(index int, s *provisionrv1.StepRun) {
	attempt, name := fmt.Sprint(index, s.GetAttempt()), "step "+s.GetName()
	if s.GetUndoes() {
		name = "undo of " + name
	}
	l.once(attempt, name+" begins")
	for _, warning := range s.GetWarnings() {
		l.once(name+warning, "warning: "+name+": "+warning)
	}
	for _, m := range s.GetMachines() {
		l.machine(fmt.Sprint(index, " ", m.GetName()), m)
	}
	for _, a := range s.GetGate().GetAnswers() {
		l.once(name+answerLine(a), name+" "+answerLine(a))
	}
	if len(s.GetMachines()) == 0 {
		seen, tail := l.tails[attempt], labelLines(s.GetName(), s.GetOutput())
		overlap := min(len(seen), len(tail))
		for !slices.Equal(seen[len(seen)-overlap:], tail[:overlap]) {
			overlap--
		}
		l.add(tail[overlap:])
		l.tails[attempt] = tail
	}
	if s.GetEnded() != nil {
		l.once(attempt+s.GetState(), fmt.Sprintf("%s %s: %s", name, s.GetState(), s.GetReason()))
	}
}

func (l *runLog) machine(key string, m *provisionrv1.MachineRun) {
	for i, c := range m.GetResults() {
		lines := append([]string{m.GetName() + " $ " + firstLine(c.GetCommand())}, labelLines(m.GetName(), c.GetOutput())...)
		if c.GetError() != "" {
			lines = append(lines, m.GetName()+": "+c.GetError())
		} else if c.GetExit() != 0 {
			lines = append(lines, fmt.Sprintf("%s: exit %d", m.GetName(), c.GetExit()))
		}
		l.once(fmt.Sprint(key, " ", i), lines...)
	}
	if m.GetEnded() != nil && m.GetState() != runstate.Settling {
		l.once(key+m.GetState()+m.GetEnded().String(), fmt.Sprintf("%s %s: %s", m.GetName(), m.GetState(), m.GetReason()))
	}
}

// labelLines splits output into lines that begin with a label.
func labelLines(label, output string) (lines []string) {
	for line := range strings.Lines(output) {
		lines = append(lines, label+": "+strings.TrimRight(line, "\r\n"))
	}
	return lines
}

func firstLine(s string) string {
	line, _, more := strings.Cut(strings.TrimSpace(s), "\n")
	if more {
		line += " ..."
	}
	return line
}
