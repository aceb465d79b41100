package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	states "github.com/provisionr/provisionr/internal/text"
)

const (
	// pollTimeout is how long a run may be out of reach before nobody follows it any more.
	pollTimeout = 5 * time.Minute
	// cancelWithin bounds the last call of a command that is being ended.
	cancelWithin = 10 * time.Second
)

// following says how to follow a run.
type following struct{ detach, lines, cancel bool }

// starting is the context of the call that starts a run. It outlives an interrupt for a while where the run is to be cancelled then: only
// the answer says which run that is.
func (f following) starting(ctx context.Context) (context.Context, context.CancelFunc) {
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

// follow shows a run until it ends, and turns its end into an exit code.
func (f following) follow(ctx context.Context, c *client, s Streams, name string) error {
	if f.detach {
		fmt.Fprintf(s.Out, "run %s goes on by itself: `provisionr workflow show %s`\n", name, name)
		return nil
	}
	var show func(r *provisionrv1.WorkflowRun)
	if width, height, ok := size(s.Out); ok && !f.lines {
		drawn := 0
		show = func(r *provisionrv1.WorkflowRun) {
			lines := tree(r, colours(s.Out))
			if r.GetEnded() == nil && len(lines) > height-1 {
				lines = lines[len(lines)-height+1:]
			}
			back := ""
			if drawn > 0 {
				back = fmt.Sprintf("\x1b[%dA\r\x1b[J", drawn)
			}
			for i := range lines {
				if r.GetEnded() == nil {
					lines[i] = short(lines[i], width-1)
				}
			}
			io.WriteString(s.Out, back+strings.Join(lines, "\n")+"\n")
			drawn = len(lines)
		}
	} else {
		told := &log{}
		show = func(r *provisionrv1.WorkflowRun) {
			for _, line := range told.news(r) {
				fmt.Fprintln(s.Out, line)
			}
		}
	}
	revision, reached := uint64(0), time.Now()
	for {
		r, err := c.workflows.GetWorkflowRun(ctx, &provisionrv1.GetWorkflowRunRequest{Name: name, Revision: revision, Wait: durationpb.New(20 * time.Second)})
		switch {
		case ctx.Err() != nil:
			return f.interrupted(c, s, name)
		case err == nil:
			revision, reached = r.GetRevision(), time.Now()
			show(r)
			if r.GetEnded() != nil {
				return codeOf(r)
			}
		case errs.Is(errs.FromRPC(err), errs.Unavailable), errs.Is(errs.FromRPC(err), errs.Timeout):
			if time.Since(reached) > pollTimeout {
				fmt.Fprintf(s.Err, "no server could be reached for %s: run %s goes on by itself\n", pollTimeout, name)
				return exitLost
			}
			_ = pause(ctx, time.Second)
		default:
			return err
		}
	}
}

func (f following) interrupted(c *client, s Streams, name string) error {
	if !f.cancel {
		fmt.Fprintf(s.Err, "stopped watching: run %s goes on\nhint: `provisionr workflow cancel %s` ends it\n", name, name)
		return exitInterrupted
	}
	ctx, cancel := context.WithTimeout(context.Background(), cancelWithin)
	defer cancel()
	if _, err := c.workflows.SteerWorkflowRun(ctx, &provisionrv1.SteerWorkflowRunRequest{Name: name, Action: "cancel", Reason: "who followed it was interrupted"}); err != nil {
		return errors.Join(err, exitLost)
	}
	fmt.Fprintf(s.Err, "cancelled run %s\n", name)
	return exitStopped
}

func codeOf(r *provisionrv1.WorkflowRun) error {
	switch r.GetState() {
	case "succeeded":
		return nil
	case "failed":
		return exitError
	}
	return exitStopped
}

func stateCell(state string) cell {
	switch state {
	case "succeeded", "ready":
		return cell{state, green}
	case "failed", "unknown", "rejected":
		return cell{state, red}
	case "":
		return cell{"-", plain}
	case "pending", "skipped", "cancelled", "expired":
		return cell{state, plain}
	}
	return cell{state, yellow}
}

// tree shows a run: its steps, and the machines of the one at work and of those that failed.
func tree(r *provisionrv1.WorkflowRun, colour bool) []string {
	name := r.GetMetadata().GetName()
	head := fmt.Sprintf("run %s %s", name, states.State(r.GetState()))
	if r.GetReason() != "" {
		head += ": " + clean(r.GetReason())
	}
	lines := []string{head}
	t := table{}
	begun := 0
	for i, s := range r.GetSteps() {
		what := s.GetName()
		if s.GetUndoes() {
			what = "undo " + what
		} else {
			begun = int(s.GetStep()) + 1
		}
		t.add("  "+what, stateCell(s.GetState()), took(s.GetStarted().AsTime(), s.GetEnded().AsTime(), s.GetEnded() != nil), clean(s.GetReason()))
		if i == len(r.GetSteps())-1 || s.GetState() == "failed" {
			for _, m := range s.GetMachines() {
				t.add("    "+m.GetName(), stateCell(m.GetState()), took(m.GetStarted().AsTime(), m.GetEnded().AsTime(), m.GetEnded() != nil), clean(m.GetReason()))
			}
		}
	}
	if r.GetEnded() == nil && r.GetOutcome() == "" {
		for _, s := range r.GetSpec().GetSteps()[min(begun, len(r.GetSpec().GetSteps())):] {
			t.add("  "+s.GetName(), stateCell("pending"), "", "")
		}
	}
	lines = append(lines, t.lines(colour)...)
	if n := len(r.GetSteps()); n > 0 && r.GetState() == "waiting" {
		gate := r.GetSteps()[n-1].GetGate()
		for _, line := range gate.GetShown() {
			lines = append(lines, "| "+clean(line))
		}
		for _, a := range gate.GetAnswers() {
			lines = append(lines, fmt.Sprintf("| %s said yes: %s", a.GetCaller().GetName(), clean(a.GetComment())))
		}
		lines = append(lines, "provisionr workflow approve "+name, "provisionr workflow reject "+name+" --message WHY")
	}
	return lines
}

func took(from, to time.Time, ended bool) string {
	if from.Unix() <= 0 {
		return ""
	}
	if !ended {
		to = time.Now()
	}
	return to.Sub(from).Round(time.Second).String()
}

// log tells a run line by line: each change once, and what commands print.
type log struct {
	said map[string]bool
}

func (l *log) news(r *provisionrv1.WorkflowRun) []string {
	if l.said == nil {
		l.said = map[string]bool{}
	}
	var lines []string
	say := func(key, line string) {
		if !l.said[key] {
			l.said[key] = true
			lines = append(lines, clean(strings.TrimSuffix(line, ": ")))
		}
	}
	for i, s := range r.GetSteps() {
		step := fmt.Sprintf("step %s", s.GetName())
		if s.GetUndoes() {
			step = "undo of step " + s.GetName()
		}
		say(fmt.Sprintf("%d.%d", i, s.GetAttempt()), step+" begins")
		for _, m := range s.GetMachines() {
			for n, c := range m.GetResults() {
				key := fmt.Sprintf("%d.%s.%d", i, m.GetName(), n)
				if l.said[key] {
					continue
				}
				say(key, m.GetName()+" $ "+firstLine(c.GetCommand()))
				for line := range strings.Lines(c.GetOutput()) {
					lines = append(lines, m.GetName()+": "+clean(strings.TrimRight(line, "\r\n")))
				}
				if c.GetExit() != 0 || c.GetError() != "" {
					lines = append(lines, clean(fmt.Sprintf("%s: exit %d %s", m.GetName(), c.GetExit(), c.GetError())))
				}
			}
			if state := m.GetState(); state == "failed" || state == "unknown" || state == "succeeded" || state == "skipped" {
				say(fmt.Sprintf("%d.%d.%s.%s.%d", i, s.GetAttempt(), m.GetName(), state, m.GetAttempt()), fmt.Sprintf("%s %s: %s", m.GetName(), state, m.GetReason()))
			}
		}
		if s.GetEnded() != nil {
			say(fmt.Sprintf("%d.%d.end", i, s.GetAttempt()), fmt.Sprintf("%s %s: %s", step, s.GetState(), s.GetReason()))
		}
	}
	say(fmt.Sprintf("state.%s.%d", r.GetState(), r.GetSince().AsTime().UnixNano()), fmt.Sprintf("run %s %s: %s", r.GetMetadata().GetName(), states.State(r.GetState()), r.GetReason()))
	return lines
}

func firstLine(s string) string {
	line, _, more := strings.Cut(strings.TrimSpace(s), "\n")
	if more {
		line += " ..."
	}
	return line
}
