package workflow

import (
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/meaning"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/mask"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/feature"
)

// maxOutput bounds the output of a step or a command, in bytes.
const maxOutput = 16 << 10

// maxOperations is the budget of one step's templates. It is small because the leader renders them for every machine.
const maxOperations = 1_000_000

func clip(s string) string { return text.Clip(s, maxOutput) }

// renderer renders the templates of a run. A template that fails renders as "", and err keeps the first failure.
type renderer struct {
	run     *provisionrv1.WorkflowRun
	release meaning.Release
	machine tmpl.RunMachine
	budget  tmpl.Budget
	err     error
	// forPeople is set for messages.
	forPeople bool
	// vault is set if outputs have their secrets, which are then added to revealed.
	vault    *vault
	revealed mask.Set
}

// renderer returns a renderer in which .Machine is m, which may be nil.
func (p *planner) renderer(m *provisionrv1.Machine) *renderer {
	return &renderer{run: p.run, release: p.writtenFor(), budget: tmpl.Budget{Operations: maxOperations}, machine: tmpl.RunMachine{
		Name: m.GetSpec().GetSlot(), FQDN: m.GetSpec().GetFqdn(), Address: m.GetStatus().GetAddress(), Pool: m.GetSpec().GetPool(),
	}}
}

// writtenFor returns the meaning of the run. Finding it can take a pass over all events.
func (p *planner) writtenFor() meaning.Release {
	if p.snapshot == nil { // The planner only words a summary.
		return meaning.Release(p.run.GetWrittenFor())
	}
	if p.knownMeaning == nil {
		p.knownMeaning = new(feature.RunWrittenFor(p.snapshot, p.run))
	}
	return *p.knownMeaning
}

func (r *renderer) reader() meaning.Reader {
	return meaning.Reader{Release: r.release, Budget: &r.budget, Data: r.data(), Output: r.output}
}

func (r *renderer) text(template string) string {
	out, err := r.reader().Text(template)
	r.keep(template, err)
	return out
}

// message renders a text that only people read.
func (r *renderer) message(template string) string {
	r.forPeople = true
	defer func() { r.forPeople = false }()
	return r.text(template)
}

func (r *renderer) url(template string) string {
	out, err := r.reader().URL(template)
	r.keep(template, err)
	return out
}

func (r *renderer) body(c *provisionrv1.HttpCall) string {
	out, err := r.reader().Body(c)
	r.keep(c.GetBody(), err)
	return out
}

func (r *renderer) manifest(template string) string {
	out, err := r.reader().Manifest(template)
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
	if err != nil && len(r.revealed) > 0 {
		err = errAfterSecret
	}
	if err != nil && r.err == nil {
		r.err = errs.New(errs.Invalid, "cannot render %q: %w", text.Clip(template, 80), err)
	}
}
