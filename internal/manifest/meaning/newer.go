package meaning

import (
	"errors"
	"maps"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/schedule"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxOperations bounds the rendering of one workflow's manifests.
const maxOperations = 100_000

// Newer reports whether a parameter, schedule or template of a workflow has a value that 0.2.0 rejects.
func Newer(spec *provisionrv1.WorkflowSpec) bool {
	newType := func(p *provisionrv1.WorkflowParameter) bool {
		return p.GetType() == "boolean" || p.GetType() == "secret"
	}
	newSchedule := func(t *provisionrv1.WorkflowTrigger) bool { return schedule.Newer(t.GetSchedule()) }
	if slices.ContainsFunc(spec.GetParameters(), newType) || slices.ContainsFunc(spec.GetTriggers(), newSchedule) {
		return true
	}
	newTemplate := func(s *provisionrv1.WorkflowStep) bool { return slices.ContainsFunc(templatesOf(s), tmpl.Newer) }
	return defersTemplateActions(spec) || slices.ContainsFunc(spec.GetSteps(), newTemplate)
}

// defersTemplateActions reports whether the manifest of an apply step is valid only because some template actions, such as {{
// .Vars.port }}, are left unexpanded for the pool's own templates. It repeats the validation of 0.2.0, which executed all actions.
func defersTemplateActions(spec *provisionrv1.WorkflowSpec) bool {
	sample := tmpl.Run{Params: map[string]any{}, Run: "run-1", Workflow: "workflow"}
	for _, p := range spec.GetParameters() {
		sample.Params[p.GetName()] = "1"
	}
	budget := tmpl.Budget{Operations: maxOperations}
	return slices.ContainsFunc(spec.GetSteps(), func(s *provisionrv1.WorkflowStep) bool {
		_, err := budget.Text(s.GetApply(), sample, func(string) (string, error) { return "1", nil })
		return err != nil && !errors.Is(err, tmpl.ErrBudget)
	})
}

// templatesOf returns the texts of a step that are rendered.
func templatesOf(s *provisionrv1.WorkflowStep) []string {
	work := s.GetMachines()
	texts := []string{
		s.GetIf(), s.GetTell(), s.GetApply(), s.GetScale().GetPool(), s.GetScale().GetSize(), s.GetCall().GetUrl(), s.GetCall().GetBody(),
		s.GetApprove().GetMessage(), s.GetWait().GetPool(), work.GetPool(), work.GetRole(), work.GetApprove().GetMessage(),
	}
	texts = slices.Concat(texts, work.GetNames(), s.GetWait().GetCheck().GetCommand())
	texts = slices.AppendSeq(texts, maps.Values(s.GetWorkflow().GetParameters()))
	texts = slices.AppendSeq(texts, maps.Values(s.GetRundeck().GetOptions()))
	for _, m := range slices.Concat(work.GetSteps(), work.GetUndo()) {
		texts = slices.Concat(texts, m.GetRun(), m.GetWait().GetCheck().GetCommand(), []string{m.GetWait().GetPool()})
		texts = slices.AppendSeq(texts, maps.Values(m.GetSecrets()))
	}
	return texts
}
