package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/terminal"
)

// The page of a workflow run shows the end of each command's output. Each command gets an equal share of maxOutput bytes, but at least
// minTail and at most maxTail.
const (
	maxOutput = 512 << 10
	minTail   = 256
	maxTail   = 64 << 10
)

// runOutput is the output on a run's page.
type runOutput struct {
	run string
	// Follow is the URL from which the page's script streams new output. It is empty if the run has ended.
	Follow string
	Tail   uint64
	Error  error
	// spans maps the ID of a terminal, the output box of one machine in one step, to its styled text.
	spans map[string][]terminal.Span
}

type terminalView struct {
	ID, Machine, Download string
	Spans                 []terminal.Span
}

// Of returns the terminal of a machine in a step.
func (o runOutput) Of(step *provisionrv1.StepRun, m *provisionrv1.MachineRun) terminalView {
	id := terminal.ID(step.GetName(), step.GetUndoes(), m.GetName())
	query := url.Values{"step": {step.GetName()}, "machine": {m.GetName()}}
	return terminalView{ID: id, Machine: m.GetName(), Download: "/runs/" + o.run + "/output.txt?" + query.Encode(), Spans: o.spans[id]}
}

// outputOf reads the output of the machines on a run's page. An automatic refresh skips the reading, because the browser keeps its
// terminals and appends streamed output to them.
func (r *request) outputOf(ctx context.Context, v *runView) runOutput {
	o := runOutput{run: nameOf(v.Run), spans: map[string][]terminal.Span{}}
	commands := 1
	for _, s := range v.Steps {
		for _, m := range s.Parts.Rows {
			o.spans[terminal.ID(s.GetName(), s.GetUndoes(), m.GetName())] = nil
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
	decoder := terminal.Decoder{}
	req := &provisionrv1.GetWorkflowOutputRequest{Name: o.run, Machine: v.Only, Tail: o.Tail}
	o.Error = r.readOutput(ctx, req, func(p *provisionrv1.WorkflowOutput) error {
		for _, s := range decoder.Spans(p) {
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

// streamOutput returns a handler that streams a run's output in the given format, without a timeout.
func streamOutput(begin terminal.Format) rawHandler {
	return func(ctx context.Context, w http.ResponseWriter, r *request) (err error) {
		query := &provisionrv1.GetWorkflowOutputRequest{Name: r.name(), Step: r.FormValue("step"), Machine: r.FormValue("machine")}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		write, end := begin(w, query)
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
