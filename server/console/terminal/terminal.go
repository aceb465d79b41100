// Package terminal turns the output of a workflow run into text for a page, a stream for output.js, or a download.
package terminal

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Span is a piece of styled text in a terminal, the box on a run's page that shows one machine's output in one step.
type Span struct {
	Terminal string `json:"terminal"`
	// Class is one of typed, stdout, stderr and note.
	Class string `json:"class"`
	Text  string `json:"text"`
}

// ID names the HTML element that shows a machine in a step.
func ID(step string, undoes bool, machine string) string {
	return fmt.Sprintf("output_%s_%t_%s", step, undoes, machine)
}

// Decoder turns pieces of output into text. It maps the log ID of each unfinished command to its decoding state.
type Decoder map[string]*decoding

type decoding struct {
	// partialRune contains, for "stdout" and "stderr", the first bytes of a UTF-8 character that continues in the next piece.
	partialRune map[string][]byte
	midLine     bool
}

// Spans returns the text that a piece completes, without terminal codes.
func (d Decoder) Spans(p *provisionrv1.WorkflowOutput) (spans []Span) {
	if d[p.GetLog()] == nil {
		d[p.GetLog()] = &decoding{partialRune: map[string][]byte{}}
	}
	state := d[p.GetLog()]
	add := func(class, s string) {
		if s = text.Plain(strings.ReplaceAll(strings.ReplaceAll(s, "\r\n", "\n"), "\r", "\n")); s != "" {
			spans = append(spans, Span{ID(p.GetStep(), p.GetUndoes(), p.GetMachine()), class, s})
			state.midLine = !strings.HasSuffix(s, "\n")
		}
	}
	endLine := func() {
		if state.midLine {
			add("stdout", "\n")
		}
	}
	if p.GetCommand() != "" {
		add("typed", "$ "+strings.TrimSpace(p.GetCommand())+"\n")
	}
	if p.GetMissing() != "" {
		endLine()
		add("note", "["+p.GetMissing()+"]\n")
	}
	class := "stdout"
	if p.GetStderr() {
		class = "stderr"
	}
	data := append(state.partialRune[class], p.GetData()...)
	completeLen := len(data)
	for i := max(0, len(data)-utf8.UTFMax+1); i < completeLen; i++ {
		if !utf8.FullRune(data[i:]) {
			completeLen = i
		}
	}
	add(class, string(data[:completeLen]))
	state.partialRune[class] = slices.Clone(data[completeLen:])
	if p.GetEnded() {
		endLine()
		delete(d, p.GetLog())
	}
	return spans
}

// Format prepares the HTTP response for a run's output. It returns a function that writes one piece, and the text to write after the
// last piece.
type Format func(w http.ResponseWriter, req *provisionrv1.GetWorkflowOutputRequest) (write func(*provisionrv1.WorkflowOutput) error, end string)

// Download is the [Format] of a text file with the unmodified output, in which a line with each command precedes that command's output.
func Download(w http.ResponseWriter, req *provisionrv1.GetWorkflowOutputRequest) (func(*provisionrv1.WorkflowOutput) error, string) {
	name := strings.Join([]string{req.GetName(), cmp.Or(req.GetStep(), "all"), cmp.Or(req.GetMachine(), "all")}, "_") + ".txt"
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	newline := ""
	return func(p *provisionrv1.WorkflowOutput) error {
		var out string
		if p.GetCommand() != "" {
			out = newline + p.GetMachine() + " $ " + strings.TrimSpace(p.GetCommand()) + "\n"
		} else if p.GetMissing() != "" {
			out = newline + "[" + p.GetMissing() + "]\n"
		}
		if out += string(p.GetData()); strings.HasSuffix(out, "\n") {
			newline = ""
		} else if out != "" {
			newline = "\n"
		}
		_, err := io.WriteString(w, out)
		return err
	}, ""
}

// Follow is the [Format] of a live stream. It writes a line of JSON for each span, and an empty object when the run has ended.
func Follow(w http.ResponseWriter, req *provisionrv1.GetWorkflowOutputRequest) (func(*provisionrv1.WorkflowOutput) error, string) {
	req.Follow = true
	decoder, lines := Decoder{}, json.NewEncoder(w)
	return func(p *provisionrv1.WorkflowOutput) error {
		for _, s := range decoder.Spans(p) {
			if err := lines.Encode(s); err != nil {
				return err
			}
		}
		return http.NewResponseController(w).Flush()
	}, "{}\n"
}
