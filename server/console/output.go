package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A run's page shows the end of each command's output: an equal share of maxOutput, but from minTail to maxTail. All are bytes.
const (
	maxOutput = 512 << 10
	minTail   = 256
	maxTail   = 64 << 10
)

// runOutput is the output on a run's page.
type runOutput struct {
	run string
	// Follow is where a script gets the output of a run that has not ended.
	Follow string
	Tail   uint64
	Error  error
	// spans are by terminal.
	spans map[string][]span
}

// span is text in the terminal of a machine in a step.
type span struct {
	Terminal string `json:"terminal"`
	// Class is one of typed, stdout, stderr and note.
	Class string `json:"class"`
	Text  string `json:"text"`
}

type terminalView struct {
	ID, Machine, Download string
	Spans                 []span
}

func terminalID(step string, undoes bool, machine string) string {
	return fmt.Sprintf("output_%s_%t_%s", step, undoes, machine)
}

// Of returns the terminal of a machine in a step.
func (o runOutput) Of(step *provisionrv1.StepRun, m *provisionrv1.MachineRun) terminalView {
	id, query := terminalID(step.GetName(), step.GetUndoes(), m.GetName()), url.Values{"step": {step.GetName()}, "machine": {m.GetName()}}
	return terminalView{ID: id, Machine: m.GetName(), Download: "/runs/" + o.run + "/output.txt?" + query.Encode(), Spans: o.spans[id]}
}

// outputOf reads the output of the machines on a page. A refresh needs none, because the browser keeps and extends its terminals.
func (r *request) outputOf(ctx context.Context, v *runView) runOutput {
	o, commands := runOutput{run: nameOf(v.Run), spans: map[string][]span{}}, 1
	for _, s := range v.Steps {
		for _, m := range s.Parts.Rows {
			o.spans[terminalID(s.GetName(), s.GetUndoes(), m.GetName())] = nil
			commands += max(1, len(m.GetResults()))
		}
	}
	o.Tail = uint64(min(max(maxOutput/commands, minTail), maxTail))
	if v.Run.GetEnded() == nil {
		o.Follow = "/runs/" + o.run + "/output.jsonl?" + url.Values{"machine": {v.Only}, "tail": {fmt.Sprint(o.Tail)}}.Encode()
	}
	if len(o.spans) == 0 || isRefresh(r.Request) {
		return o
	}
	ctx, cancel := context.WithTimeout(ctx, 2*leaderTimeout)
	defer cancel()
	decoder := spanDecoder{}
	req := &provisionrv1.GetWorkflowOutputRequest{Name: o.run, Machine: v.Only, Tail: o.Tail}
	o.Error = r.readOutput(ctx, req, func(p *provisionrv1.WorkflowOutput) error {
		for _, s := range decoder.spans(p) {
			if spans, shown := o.spans[s.Terminal]; shown {
				o.spans[s.Terminal] = append(spans, s)
			}
		}
		return nil
	})
	return o
}

func (c *console) readOutput(ctx context.Context, req *provisionrv1.GetWorkflowOutputRequest, each func(*provisionrv1.WorkflowOutput) error) error {
	stream, err := c.workflows.GetWorkflowOutput(ctx, req)
	for err == nil {
		var p *provisionrv1.WorkflowOutput
		if p, err = stream.Recv(); err == nil {
			err = each(p)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// spanDecoder turns pieces of output into text. It has the state of each command that has not ended, by log.
type spanDecoder map[string]*decoding

type decoding struct {
	// split has the first bytes of a character whose rest is in the next piece, by class.
	split   map[string][]byte
	midLine bool
}

func (d spanDecoder) spans(p *provisionrv1.WorkflowOutput) (spans []span) {
	if d[p.GetLog()] == nil {
		d[p.GetLog()] = &decoding{split: map[string][]byte{}}
	}
	state := d[p.GetLog()]
	add := func(class, s string) {
		if s = text.Plain(strings.ReplaceAll(strings.ReplaceAll(s, "\r\n", "\n"), "\r", "\n")); s != "" {
			spans = append(spans, span{terminalID(p.GetStep(), p.GetUndoes(), p.GetMachine()), class, s})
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
	data := append(state.split[class], p.GetData()...)
	whole := len(data)
	for i := max(0, len(data)-utf8.UTFMax+1); i < whole; i++ {
		if !utf8.FullRune(data[i:]) {
			whole = i
		}
	}
	add(class, string(data[:whole]))
	state.split[class] = slices.Clone(data[whole:])
	if p.GetEnded() {
		endLine()
		delete(d, p.GetLog())
	}
	return spans
}

// outputFormat prepares the response to a request for output. It returns how to write a piece, and what follows the last.
type outputFormat func(w http.ResponseWriter, req *provisionrv1.GetWorkflowOutputRequest) (write func(*provisionrv1.WorkflowOutput) error, end string)

// downloadOutput is the exact bytes, after a line with each command.
func downloadOutput(w http.ResponseWriter, req *provisionrv1.GetWorkflowOutputRequest) (func(*provisionrv1.WorkflowOutput) error, string) {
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

// followOutput is a line of JSON for each span, and an empty object when the run has ended.
func followOutput(w http.ResponseWriter, req *provisionrv1.GetWorkflowOutputRequest) (func(*provisionrv1.WorkflowOutput) error, string) {
	req.Follow = true
	decoder, lines := spanDecoder{}, json.NewEncoder(w)
	return func(p *provisionrv1.WorkflowOutput) error {
		for _, s := range decoder.spans(p) {
			if err := lines.Encode(s); err != nil {
				return err
			}
		}
		return http.NewResponseController(w).Flush()
	}, "{}\n"
}

// streamOutput serves a run's output, for as long as that takes.
func streamOutput(format outputFormat) rawHandler {
	return func(ctx context.Context, w http.ResponseWriter, r *request) (err error) {
		query := &provisionrv1.GetWorkflowOutputRequest{Name: r.name(), Step: r.FormValue("step"), Machine: r.FormValue("machine")}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		write, end := format(w, query)
		begun := false
		if query.Tail, err = r.optionalNumber("tail"); err == nil {
			err = r.readOutput(ctx, query, func(p *provisionrv1.WorkflowOutput) error {
				begun = true
				return write(p)
			})
		}
		switch {
		case err == nil:
			_, _ = io.WriteString(w, end) // A failure means that the browser is gone.
		case begun:
			panic(http.ErrAbortHandler) // A download that broke off must not look complete.
		default:
			w.Header().Del("Content-Disposition")
		}
		return err
	}
}
