package workflow

import (
	"net/url"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/tmpl"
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
}

// renderer returns a renderer in which .Machine is m, which may be nil.
func (p *planner) renderer(m *provisionrv1.Machine) *renderer {
	return &renderer{run: p.run, budget: tmpl.Budget{Operations: maxOperations}, machine: tmpl.RunMachine{
		Name: m.GetSpec().GetSlot(), FQDN: m.GetSpec().GetFqdn(), Address: m.GetStatus().GetAddress(), Pool: m.GetSpec().GetPool(),
	}}
}

func (r *renderer) text(template string) string {
	return r.render(template, func(s string) string { return s })
}

// url escapes parameters and outputs so that they are safe in both the path and the query.
func (r *renderer) url(template string) string {
	return r.render(template, func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") })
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

func (r *renderer) render(template string, escape func(string) string) string {
	data := tmpl.Run{Params: map[string]any{}, Run: r.run.GetMetadata().GetName(), Workflow: r.run.GetWorkflow(), Machine: r.machine}
	for name, value := range r.run.GetParameters() {
		data.Params[name] = escape(value)
	}
	for _, p := range r.run.GetSpec().GetParameters() {
		if p.GetType() == "boolean" {
			data.Params[p.GetName()] = r.run.GetParameters()[p.GetName()] == "true"
		}
	}
	out, err := r.budget.Text(template, data, func(reference string) (string, error) {
		value, err := r.output(reference)
		return escape(value), err
	})
	if err != nil && r.err == nil {
		r.err = errs.New(errs.Invalid, "cannot render %q: %w", text.Clip(template, 80), err)
	}
	return out
}
