package workflow

import (
	"bytes"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// An unfinished line of a command's output is printed after maxPartial frames (periodic calls of tick), or when it reaches maxLine
// bytes.
const (
	maxPartial = 10
	maxLine    = 64 << 10
)

// A partialLine buffers output of a workflow's remote command until its line is complete. The servers stream output in arbitrary chunks
// (pieces), and the runLog methods in this file reassemble them into lines such as "web-1: done". log identifies one execution of a
// command, and frames counts how long the line has waited.
type partialLine struct {
	log, machine string
	stderr       bool
	data         []byte
	frames       int
}

// readyFor reports whether a piece (a chunk of a command's output) can be printed yet. The first piece of a command must wait until the
// start of its step and the result of the machine's previous command have been printed.
func (l *runLog) readyFor(p *provisionrv1.WorkflowOutput) bool {
	if p.GetCommand() == "" {
		return true
	}
	step, machine := place{step: p.GetStep(), undoes: p.GetUndoes()}, place{p.GetStep(), p.GetUndoes(), p.GetMachine()}
	l.catchUp()
	return l.begun[step] && l.awaited[machine] == ""
}

// addPiece adds the lines of a piece of output.
func (l *runLog) addPiece(p *provisionrv1.WorkflowOutput) {
	// Skip output that is stored in the run's record, as release 0.2.0 did. runlog.go prints it from there.
	if strings.HasPrefix(p.GetLog(), runstate.StoredLog) {
		return
	}
	ofLog := func(line *partialLine) bool { return line.log == p.GetLog() }
	// Only the first piece of a command has the command line.
	if p.GetCommand() != "" {
		at := place{p.GetStep(), p.GetUndoes(), p.GetMachine()}
		l.awaited[at] = p.GetLog()
		l.addMachineLine(at, " $ "+firstLine(p.GetCommand()))
	}
	if p.GetMissing() != "" {
		l.flush(ofLog)
		l.add(p.GetMachine() + " [" + p.GetMissing() + "]")
	}
	if len(p.GetData()) > 0 {
		l.write(p)
	}
	if p.GetEnded() {
		l.flush(ofLog)
		l.ended[p.GetLog()], l.needsUpdate = true, true
	}
}

// write appends a piece's data to its stream's unfinished line, and prints the lines that are then complete.
func (l *runLog) write(p *provisionrv1.WorkflowOutput) {
	i := slices.IndexFunc(l.partial, func(line *partialLine) bool { return line.log == p.GetLog() && line.stderr == p.GetStderr() })
	if i < 0 {
		i = len(l.partial)
		l.partial = append(l.partial, &partialLine{log: p.GetLog(), machine: p.GetMachine(), stderr: p.GetStderr()})
	}
	line := l.partial[i]
	line.data = append(line.data, p.GetData()...)
	end := bytes.LastIndexByte(line.data, '\n') + 1
	if len(line.data)-end >= maxLine {
		end = len(line.data)
	}
	if end > 0 {
		line.frames = 0
	}
	l.print(line, line.data[:end])
	if line.data = slices.Clone(line.data[end:]); len(line.data) == 0 {
		l.partial = slices.Delete(l.partial, i, i+1)
	}
}

// print adds lines of output. If a line was redrawn with carriage returns, like a progress bar, it keeps only the last version.
func (l *runLog) print(of *partialLine, data []byte) {
	label := of.machine + ":"
	if of.stderr {
		label = render.Yellow.Paint(of.machine+"!", l.colour)
	}
	for line := range strings.Lines(string(data)) {
		line = strings.TrimRight(line, "\r\n")
		line = text.Plain(line[strings.LastIndexByte(line, '\r')+1:])
		l.lines = append(l.lines, strings.TrimSuffix(label+" "+line, " "))
	}
}

func (l *runLog) flush(selected func(*partialLine) bool) {
	l.partial = slices.DeleteFunc(l.partial, func(line *partialLine) bool {
		if !selected(line) {
			return false
		}
		l.print(line, line.data)
		return true
	})
}

// tick is called once per frame. It prints lines that have stayed unfinished, such as prompts. It counts frames instead of time,
// because while a pager blocks the output, the rest of a line may already be waiting.
func (l *runLog) tick() {
	l.add(l.repeats.due()...)
	l.flush(func(line *partialLine) bool {
		line.frames++
		return line.frames > maxPartial
	})
}

// endOutput records that no more pieces will arrive, and prints all unfinished lines.
func (l *runLog) endOutput() {
	l.flush(func(*partialLine) bool { return true })
	l.outputOver, l.needsUpdate = true, true
}
