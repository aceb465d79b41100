package workflow

import (
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/tmpl"
	"github.com/provisionr/provisionr/internal/tmpl/fill"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxOutput bounds the output of a step or a command, in bytes.
const maxOutput = 16 << 10

// maxOperations is the budget of one step's templates. It is small because the leader renders them for every machine.
const maxOperations = 1_000_000

func clip(s string) string { return text.Clip(s, maxOutput) }

// renderer renders the templates of a run. A template that fails renders as "", and err keeps the first failure.
type renderer struct {
	run     *provisionrv1.WorkflowRun
	machine tmpl.RunMachine
	budget  tmpl.Budget
	err     error
	// forPeople is set for messages.
	forPeople bool
}

// renderer returns a renderer in which .Machine is m, which may be nil.
func (p *planner) renderer(m *provisionrv1.Machine) *renderer {
	return &renderer{run: p.run, budget: tmpl.Budget{Operations: maxOperations}, machine: tmpl.RunMachine{
		Name: m.GetSpec().GetSlot(), FQDN: m.GetSpec().GetFqdn(), Address: m.GetStatus().GetAddress(), Pool: m.GetSpec().GetPool(),
	}}
}

func (r *renderer) text(template string) string {
	out, err := r.budget.Text(template, r.data(), r.output)
	r.keep(template, err)
	return out
}

// message renders a text that only people read.
func (r *renderer) message(template string) string {
	r.forPeople = true
	defer func() { r.forPeople = false }()
	return r.text(template)
}

// url renders the URL of a call.
func (r *renderer) url(template string) string { return r.fill(template, r.budget.Pieces, fill.URL) }

// body renders the body of a call, for its content type.
func (r *renderer) body(c *provisionrv1.HttpCall) string {
	contentType := requestHeaders(c.GetHeaders()).Get("Content-Type")
	return r.fill(c.GetBody(), r.budget.Pieces, func(pieces []tmpl.Piece) (string, error) { return fill.Body(pieces, contentType) })
}

// manifest renders the manifest of an apply step.
func (r *renderer) manifest(template string) string {
	return r.fill(template, r.budget.ManifestPieces, fill.Manifest)
}

func (r *renderer) fill(
	template string, cut func(string, tmpl.Run, tmpl.Outputs) ([]tmpl.Piece, error), join func([]tmpl.Piece) (string, error),
) (out string) {
	pieces, err := cut(template, r.data(), r.output)
	if err == nil {
		out, err = join(pieces)
	}
	r.keep(template, err)
	return out
}

func (r *renderer) list(templates []string) []string {
	var out []string
	for _, t := range templates {
		out = append(out, r.text(t))
	}
	return out
}

func (r *renderer) values(templates map[string]string) map[string]string {
	out := make(map[string]string, len(templates))
	for name, t := range templates {
		out[name] = r.text(t)
	}
	return out
}

func (r *renderer) data() tmpl.Run {
	data := tmpl.Run{Params: map[string]any{}, Run: r.run.GetMetadata().GetName(), Workflow: r.run.GetWorkflow(), Machine: r.machine}
	for name, value := range r.run.GetParameters() {
		data.Params[name] = value
	}
	for _, p := range r.run.GetSpec().GetParameters() {
		if p.GetType() == "boolean" {
			data.Params[p.GetName()] = r.run.GetParameters()[p.GetName()] == "true"
		}
	}
	return data
}

// keep records the first failure.
func (r *renderer) keep(template string, err error) {
	if err != nil && r.err == nil {
		r.err = errs.New(errs.Invalid, "cannot render %q: %w", text.Clip(template, 80), err)
	}
}
