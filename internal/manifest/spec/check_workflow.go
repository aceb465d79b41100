package spec

import (
	"cmp"
	"errors"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/schedule"
	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// workflowTemplate matches a workflow's own template values, but not those of other programs, as in docker ps --format '{{.ID}}'.
var workflowTemplate = regexp.MustCompile(`\{\{-?\s*(\.(Params|Machine|Run|Workflow)|output)\b`)

// flow validates a workflow. A template may refer only to the steps before its own.
type flow struct {
	*document
	data   tmpl.Run
	before map[string]bool
	// secrets are the names of the secret parameters.
	secrets []string
	// leaving means that the workflow is triggered by machines that are about to be terminated.
	leaving bool
}

func checkWorkflow(d *document, s *provisionrv1.WorkflowSpec) {
	f := &flow{document: d, data: tmpl.Run{Params: map[string]any{}, Run: "run-1", Workflow: "workflow"}, before: map[string]bool{}}
	f.leaving = slices.ContainsFunc(s.GetTriggers(), func(t *provisionrv1.WorkflowTrigger) bool { return t.GetEvent() == "MachineDraining" })
	d.unique("spec.parameters", len(s.GetParameters()), func(i int) (string, string) { return "name", s.Parameters[i].GetName() })
	for i, p := range s.GetParameters() {
		f.parameter(at("spec.parameters", i), p)
	}
	d.unique("spec.steps", len(s.GetSteps()), func(i int) (string, string) { return "name", s.Steps[i].GetName() })
	for i, step := range s.GetSteps() {
		f.step(at("spec.steps", i), step)
		f.before[step.GetName()] = true
	}
	for i, t := range s.GetTriggers() {
		f.trigger(at("spec.triggers", i), t, s.GetParameters())
	}
}

// one checks that exactly one of several fields is given.
func (f *flow) one(path, what string, fields map[string]bool) {
	var given []string
	for name, is := range fields {
		if is {
			given = append(given, name)
		}
	}
	slices.Sort(given)
	switch {
	case len(given) == 0 && !f.failed[path] && !f.misspelt[path]:
		f.complain(path, "give one of "+wording.List(slices.Sorted(maps.Keys(fields))), "%s does nothing", what)
	case len(given) > 1:
		f.complain(join(path, given[1]), "use a separate entry for each", "cannot be given together with %s", given[0])
	}
}

func (f *flow) text(path, text string) {
	f.keepSecrets(path, text)
	err := f.left.templates.CheckText(text, f.data, f.output)
	if fault, ok := errors.AsType[*tmpl.Error](err); ok && !f.overBudget(path) {
		f.complain(path, templateHint, "%s", fault.Message)
	}
}

const templateHint = `for example {{ .Params.pool }} or {{ output "step" }}`

// output returns a placeholder for the output of an earlier step.
func (f *flow) output(reference string) (string, error) {
	if step, _, _ := strings.Cut(reference, "."); !f.before[step] {
		return "", errs.New(errs.Invalid, "there is no step %s before this one", step)
	}
	return "1", nil
}

func (f *flow) texts(path string, texts []string) {
	for i, text := range texts {
		f.text(at(path, i), text)
	}
}

// command checks a command whose words are templates.
func (f *flow) command(path string, words []string) {
	if len(words) > 0 && !strings.Contains(words[0], "{{") {
		checkCommand(f.document, path, words)
	}
	f.texts(path, words)
}

func (f *flow) step(path string, s *provisionrv1.WorkflowStep) {
	f.one(path, "the step", map[string]bool{
		"machines": s.GetMachines() != nil, "wait": s.GetWait() != nil, "approve": s.GetApprove() != nil, "tell": s.GetTell() != "", "call": s.GetCall() != nil,
		"scale": s.GetScale() != nil, "apply": s.GetApply() != "", "workflow": s.GetWorkflow() != nil, "rundeck": s.GetRundeck() != nil,
		"drill": s.GetDrill() != "",
	})
	for field, text := range map[string]string{
		"if": s.GetIf(), "tell": s.GetTell(), "scale.pool": s.GetScale().GetPool(), "scale.size": s.GetScale().GetSize(),
		"call.url": s.GetCall().GetUrl(), "call.body": s.GetCall().GetBody(), "approve.message": s.GetApprove().GetMessage(), "drill": s.GetDrill(),
	} {
		f.text(join(path, field), text)
	}
	for field, texts := range map[string]map[string]string{"workflow.parameters": s.GetWorkflow().GetParameters(), "rundeck.options": s.GetRundeck().GetOptions()} {
		for _, name := range slices.Sorted(maps.Keys(texts)) {
			f.text(under(join(path, field), name), texts[name])
		}
	}
	for field, address := range map[string]string{"call.url": s.GetCall().GetUrl(), "rundeck.url": s.GetRundeck().GetUrl()} {
		if address != "" && !strings.Contains(address, "{{") {
			if u, err := url.Parse(address); err != nil || u.Hostname() == "" || hasControl(address) {
				f.complain(join(path, field), "for example https://example.org/hook", "%s is not an http or https URL", wording.Show(address))
			}
		}
	}
	if s.GetApply() != "" {
		f.manifest(join(path, "apply"), s.GetApply())
	}
	if s.GetWait() != nil {
		f.wait(join(path, "wait"), s.GetWait(), false)
	}
	f.approval(join(path, "approve"), s.GetApprove())
	if m := s.GetMachines(); m != nil {
		f.machines(join(path, "machines"), m)
	}
}

func (f *flow) machines(path string, m *provisionrv1.MachineWork) {
	if m.GetPool() == "" && m.GetRole() == "" && len(m.GetLabels()) == 0 && len(m.GetNames()) == 0 {
		f.complain(path, "give pool, role, labels or names", "selects no machines")
	}
	f.text(join(path, "pool"), m.GetPool())
	f.text(join(path, "role"), m.GetRole())
	f.texts(join(path, "names"), m.GetNames())
	checkCommand(f.document, join(path, "last"), m.GetLast())
	if m.GetApprove() != nil && len(m.GetWaves()) == 0 {
		f.complain(join(path, "approve"), `set waves too, for example waves: ["1", "25%"]`, "requires waves: approval is requested after the first one")
	}
	if f.leaving && len(m.GetWaves()) > 0 {
		f.complain(join(path, "waves"), "remove waves", "cannot be used with the trigger MachineDraining: the run could wait for a turn until the machine has left")
	}
	f.approval(join(path, "approve"), m.GetApprove())
	for field, steps := range map[string][]*provisionrv1.MachineStep{"steps": m.GetSteps(), "undo": m.GetUndo()} {
		for i, s := range steps {
			f.machineStep(at(join(path, field), i), s)
		}
	}
}

func (f *flow) machineStep(path string, s *provisionrv1.MachineStep) {
	command := len(s.GetRun()) > 0 || s.GetScript() != ""
	f.one(path, "the step", map[string]bool{"run": len(s.GetRun()) > 0, "script": s.GetScript() != "", "wait": s.GetWait() != nil, "action": s.GetAction() != ""})
	f.command(join(path, "run"), s.GetRun())
	if workflowTemplate.MatchString(s.GetScript()) {
		f.complain(join(path, "script"), "write $PARAM_pool for the parameter pool, and $MACHINE for the machine's name", "is not a template: values are passed as environment variables")
	}
	for _, variable := range slices.Sorted(maps.Keys(s.GetSecrets())) {
		f.text(under(join(path, "secrets"), variable), s.GetSecrets()[variable])
	}
	if len(s.GetSecrets()) > 0 && !command {
		f.complain(join(path, "secrets"), "remove it", "only a command has an environment")
	}
	if len(s.GetCollect()) > 0 && !command {
		f.complain(join(path, "collect"), "give run: [true] with it", "files are collected after a command")
	}
	if s.GetWait() != nil {
		f.wait(join(path, "wait"), s.GetWait(), true)
	}
}

func (f *flow) wait(path string, w *provisionrv1.Wait, onMachine bool) {
	f.one(path, "it", map[string]bool{"ready": w.GetReady() != nil, "check": w.GetCheck() != nil, "for": w.GetFor() != nil})
	f.text(join(path, "pool"), w.GetPool())
	if !onMachine && w.GetFor() == nil && w.GetPool() == "" {
		f.complain(join(path, "pool"), "for example pool: web", "is required outside of machines")
	}
	if w.GetCheck() != nil {
		checkProbeType(f.document, join(path, "check"), w.GetCheck())
		f.command(join(path, "check.command"), w.GetCheck().GetCommand())
		checkExpected(f.document, join(path, "check"), w.GetCheck())
	}
}

func (f *flow) approval(path string, a *provisionrv1.Approval) {
	if a == nil {
		return
	}
	f.text(join(path, "message"), a.GetMessage())
	if n := len(a.GetUsers()); n > 0 && int(a.GetMinimum()) > n {
		f.complain(join(path, "minimum"), "", "is %d, but only %d users are listed", a.GetMinimum(), n)
	}
}

// triggerEvents can start a run. The list is closed because a misspelt event would never fire, and nobody would notice.
var triggerEvents = []string{
	"PoolReady", "PoolScaled", "MachineReady", "MachineDegraded", "MachineFailed", "MachineDraining", "ProofFailed", "ProofRecovered",
	"DriftRepaired", "RolloutHalted", "RolloutUndone", "SecretChanged", "BackupFailing", "WorkflowSucceeded", "WorkflowFailed",
	"PoolExpiring", "DemandUnknown",
}

func (f *flow) trigger(path string, t *provisionrv1.WorkflowTrigger, parameters []*provisionrv1.WorkflowParameter) {
	f.one(path, "the trigger", map[string]bool{"schedule": t.GetSchedule() != "", "event": t.GetEvent() != ""})
	if event := t.GetEvent(); event != "" && !slices.Contains(triggerEvents, event) {
		f.complain(join(path, "event"), cmp.Or(wording.DidYouMean(event, triggerEvents), "docs/reference/workflows.md lists them"),
			"%s is not an event that can start a run", wording.Show(event))
	}
	if t.GetSchedule() != "" {
		_, err := schedule.Parse(t.GetSchedule(), t.GetTimezone())
		f.accept(join(path, "schedule"), err)
	}
	for _, name := range slices.Sorted(maps.Keys(t.GetParameters())) {
		if _, known := f.data.Params[name]; !known {
			f.complain(under(join(path, "parameters"), name), "", "there is no parameter %s", name)
		}
	}
	for _, p := range parameters {
		value, given := t.GetParameters()[p.GetName()]
		if given && (p.GetType() == "boolean" || p.GetType() == "secret") {
			f.value(under(join(path, "parameters"), p.GetName()), p, value)
		}
		if !given && p.Default == nil {
			f.complain(path, "give it under parameters, or a default", "no value is given for the parameter %s", p.GetName())
		}
	}
}
