package workflow

import (
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// runLog turns successive revisions of a run, and the pieces of its output, into lines. Each is printed once, and what a revision says
// of a command waits for the end of the command's output.
type runLog struct {
	only   *provisionrv1.GetWorkflowOutputRequest
	colour bool
	// stateShown means that the run's state and its approval request are shown elsewhere.
	stateShown bool
	// repeats is nil if each machine gets its own lines.
	repeats *repeats

	run     *provisionrv1.WorkflowRun
	printed map[string]bool
	// done has the machines of this revision that have nothing left to print.
	done map[*provisionrv1.MachineRun]bool
	// tails holds the output last seen of each attempt at a step. That of a Rundeck job is a moving window over its log.
	tails map[string][]string
	// awaited has the log of each machine's latest command, by place, until its result is printed.
	awaited map[place]string
	begun   map[place]bool
	// ended has the logs whose output is complete. With outputOver, all are.
	ended      map[string]bool
	outputOver bool
	// behind means that output has ended since the run was last looked at.
	behind  bool
	partial []*partialLine
	lines   []string
}

// place is a machine in a step, or the step itself.
type place struct {
	step    string
	undoes  bool
	machine string
}

func newRunLog(only *provisionrv1.GetWorkflowOutputRequest, colour bool) *runLog {
	return &runLog{
		only: only, colour: colour, printed: map[string]bool{}, tails: map[string][]string{},
		awaited: map[place]string{}, begun: map[place]bool{}, ended: map[string]bool{},
	}
}

// take returns the lines that are new.
func (l *runLog) take() (lines []string) {
	l.catchUp()
	lines, l.lines = l.lines, nil
	return lines
}

func (l *runLog) catchUp() {
	if l.behind && l.run != nil {
		l.update(l.run)
	}
}

// update adds the lines of a revision, as far as the output has come.
func (l *runLog) update(r *provisionrv1.WorkflowRun) {
	if r != l.run {
		l.done = map[*provisionrv1.MachineRun]bool{}
	}
	l.run, l.behind = r, false
	for i, s := range r.GetSteps() {
		if selects(l.only.GetStep(), s.GetName()) && !l.step(i, s) {
			return
		}
	}
	if !l.stateShown && (l.only.GetFollow() || l.outputOver) {
		l.once("state "+r.GetState()+r.GetSince().String(), runstate.Describe(r.GetMetadata().GetName(), r.GetState(), r.GetReason()))
		l.once("asked "+openGate(r).GetAsked().String(), approvalRequest(r)...)
	}
}

func selects(wanted, name string) bool { return wanted == "" || wanted == name }

func (l *runLog) once(key string, lines ...string) {
	if !l.printed[key] {
		l.printed[key] = true
		l.add(l.repeats.take()...)
		l.add(lines...)
	}
}

// about adds a line that begins with a machine's name, unless it is folded. Commands' output never is.
func (l *runLog) about(at place, rest string) {
	if !l.repeats.hold(at, rest) {
		l.add(at.machine + rest)
	}
}

func (l *runLog) onceAbout(key string, at place, rest string) {
	if !l.printed[key] {
		l.printed[key] = true
		l.about(at, rest)
	}
}

func (l *runLog) add(lines ...string) {
	for _, line := range lines {
		l.lines = append(l.lines, render.Clean(strings.TrimSuffix(line, ": ")))
	}
}

// step reports whether all that is known of a step has been printed.
func (l *runLog) step(index int, s *provisionrv1.StepRun) bool {
	attempt, name := fmt.Sprint(index, s.GetAttempt()), "step "+s.GetName()
	if s.GetUndoes() {
		name = "undo of " + name
	}
	l.once(attempt, name+" begins")
	for _, warning := range s.GetWarnings() {
		l.once(name+warning, "warning: "+name+": "+warning)
	}
	l.begun[place{step: s.GetName(), undoes: s.GetUndoes()}] = true
	l.repeats.expect(s)
	complete := true
	for _, m := range s.GetMachines() {
		if selects(l.only.GetMachine(), m.GetName()) && !l.done[m] {
			l.done[m] = l.machine(place{s.GetName(), s.GetUndoes(), m.GetName()}, m)
			complete = complete && l.done[m]
		}
	}
	if !complete {
		return false
	}
	for _, a := range s.GetGate().GetAnswers() {
		l.once(name+answerLine(a), name+" "+answerLine(a))
	}
	if defined := l.run.GetSpec().GetSteps(); s.GetHandle() != "" && int(s.GetStep()) < len(defined) && defined[s.GetStep()].GetWorkflow() != nil {
		l.once(name+s.GetHandle(), fmt.Sprintf("%s has its own log: provisionr workflow logs %s", name, s.GetHandle()))
	}
	if len(s.GetMachines()) == 0 && l.only.GetMachine() == "" {
		seen, tail := l.tails[attempt], labelLines(s.GetName(), s.GetOutput())
		overlap := min(len(seen), len(tail))
		for !slices.Equal(seen[len(seen)-overlap:], tail[:overlap]) {
			overlap--
		}
		l.add(tail[overlap:]...)
		l.tails[attempt] = tail
	}
	if s.GetEnded() != nil {
		l.once(attempt+s.GetState(), fmt.Sprintf("%s %s: %s", name, s.GetState(), s.GetReason()))
	}
	return true
}

// machine reports whether all that is known of a machine has been printed.
func (l *runLog) machine(at place, m *provisionrv1.MachineRun) bool {
	for i, c := range m.GetResults() {
		key := fmt.Sprint(at, i)
		if l.printed[key] {
			continue
		}
		switch header := " $ " + firstLine(c.GetCommand()); {
		case c.GetLog() == "":
			l.about(at, header)
			l.add(labelLines(m.GetName(), c.GetOutput())...)
		case l.ended[c.GetLog()]:
		case !l.outputOver:
			return false
		case l.awaited[at] != c.GetLog():
			l.about(at, header)
			l.about(at, " [its output was not received]")
		}
		if l.printed[key] = true; c.GetError() != "" {
			l.about(at, ": "+c.GetError())
		} else if c.GetExit() != 0 {
			l.about(at, fmt.Sprint(": exit ", c.GetExit()))
		}
		if l.awaited[at] == c.GetLog() {
			delete(l.awaited, at)
		}
	}
	if m.GetState() == runstate.Waiting && m.GetReason() != "" {
		l.onceAbout(fmt.Sprint(at, m.GetReason()), at, " waits: "+m.GetReason())
	}
	if m.GetEnded() != nil && m.GetState() != runstate.Settling {
		l.onceAbout(fmt.Sprint(at, m.GetState(), m.GetEnded()), at, fmt.Sprintf(" %s: %s", m.GetState(), m.GetReason()))
	}
	return true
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
