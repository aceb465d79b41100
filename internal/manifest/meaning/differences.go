package meaning

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/schedule"
	"github.com/provisionr/provisionr/internal/manifest/shebang"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/fill"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Differences returns a sentence for each step and schedule of a workflow that would behave differently under today's rules than under
// those that it was written for. If there is any, the workflow refuses to run. It reads only w, which may be nil.
func Differences(w *provisionrv1.Workflow) (all []string) {
	mark := Mark(w)
	if mark == "" {
		return nil
	}
	for i := range w.GetSpec().GetSteps() {
		if difference := ofStep(mark, w.GetSpec(), i); difference != "" {
			all = append(all, difference)
		}
	}
	for _, t := range w.GetSpec().GetTriggers() {
		// The time zone does not matter, and the answer must not depend on the zones that a server knows.
		if s, err := schedule.Parse(t.GetSchedule(), ""); err == nil && s.WithOldDays(t.GetSchedule()) != s {
			all = append(all, "schedule "+t.GetSchedule()+": both day fields must now match, where one was enough")
		}
	}
	return all
}

// OfRunStep is like [Differences] for one step of a run, with its undo. It returns "" if the step means what it meant at the run's start.
func OfRunStep(run *provisionrv1.WorkflowRun, step int) string {
	if run.GetWrittenFor() == "" {
		return ""
	}
	return ofStep(run.GetWrittenFor(), run.GetSpec(), step)
}

// ofStep returns the first difference in a step, or "".
func ofStep(mark string, spec *provisionrv1.WorkflowSpec, index int) string {
	step := spec.GetSteps()[index]
	at := func(field, difference string) string {
		return fmt.Sprintf("step %s, %s: %s", step.GetName(), field, difference)
	}
	switch {
	case conditionDiffers(spec, step.GetIf()):
		return at("if", "words such as no and False now skip the step")
	case urlDiffers(step.GetCall().GetUrl()):
		return at("call.url", "a value is now escaped after functions such as printf, not before them")
	case bodyDiffers(spec, step.GetCall()):
		return at("call.body", "a value now stays one value, unless `| asList` or `| asIs` follows")
	case manifestDiffers(spec, step.GetApply()):
		return at("apply", "a value now stays one value, unless `| asList` or `| asIs` follows, and .Machine is left for the pool")
	case slices.ContainsFunc(scriptsOf(step), scriptDiffers):
		return at("script", "it now runs with its #! line, not with /bin/sh")
	// A workflow with the mark Unknown has always had today's rules for output.
	case mark == Old && readsWholeOutput(step, spec.GetSteps()[:index]):
		return at("output", "the output of a command no longer includes its standard error, unless it ends in 2>&1")
	}
	return ""
}

func conditionDiffers(spec *provisionrv1.WorkflowSpec, template string) bool {
	return anySample(spec, template, func(pieces []tmpl.Piece) bool {
		return slices.ContainsFunc(pieces, func(p tmpl.Piece) bool {
			was := !slices.Contains([]string{"", "false", "0"}, strings.TrimSpace(p.Text))
			is, _ := text.Truth(p.Text)
			return was != is
		})
	})
}

// urlDiffers reports whether a URL passes a value through a function. In this and the following fields, a template with asIs, asList or
// asPath has always had today's rules.
func urlDiffers(template string) bool {
	computes := func(action string) bool { return !silent.MatchString(action) && !bareValue.MatchString(action) }
	return !tmpl.Marked(template) && slices.ContainsFunc(actionsIn(template), computes)
}

func bodyDiffers(spec *provisionrv1.WorkflowSpec, call *provisionrv1.HttpCall) bool {
	return !tmpl.Marked(call.GetBody()) && anySample(spec, call.GetBody(), func(pieces []tmpl.Piece) bool {
		was := pasted(pieces)
		is, err := fill.Body(pieces, fill.ContentType(call.GetHeaders()))
		// The author cannot have intended a value that broke the body.
		wasBroken := json.Valid([]byte(is)) && !json.Valid([]byte(was))
		return err != nil || (!wasBroken && !sameYAML(was, is))
	})
}

func manifestDiffers(spec *provisionrv1.WorkflowSpec, template string) bool {
	if tmpl.Marked(template) {
		return false
	}
	readsMachine := func(action string) bool { return strings.Contains(action, ".Machine") }
	return slices.ContainsFunc(actionsIn(template), readsMachine) || anySample(spec, template, func(pieces []tmpl.Piece) bool {
		is, err := fill.Manifest(pieces)
		return err != nil || !sameYAML(pasted(pieces), is)
	})
}

var (
	anyShell   = regexp.MustCompile(`^\s*#!.*\b(a|ba|da|k|z)?sh\b`)
	plainShell = regexp.MustCompile(`^\s*#! ?(/usr)?/bin/(env )?sh( -e)?\n`)
)

// scriptDiffers reports whether a script ran with /bin/sh although its #! line says otherwise. Only a shell script could work that way.
func scriptDiffers(script string) bool {
	return shebang.Check(script) != nil || (anyShell.MatchString(script) && !plainShell.MatchString(script))
}

func scriptsOf(step *provisionrv1.WorkflowStep) (scripts []string) {
	for _, s := range slices.Concat(step.GetMachines().GetSteps(), step.GetMachines().GetUndo()) {
		scripts = append(scripts, s.GetScript())
	}
	return scripts
}

// outputCall matches a call of the function output, and captures its argument if that is a literal.
var outputCall = regexp.MustCompile("(?:^|[\\s(|])output\\b(?:\\s+[\"`]([^\"`]*))?")

// readsWholeOutput reports whether a step may read all that a command of an earlier step printed. A line KEY=VALUE is still found on
// standard error, so reading one makes no difference.
func readsWholeOutput(step *provisionrv1.WorkflowStep, earlier []*provisionrv1.WorkflowStep) bool {
	var references []string
	for _, template := range templatesOf(step) {
		for _, call := range outputCall.FindAllStringSubmatch(strings.Join(actionsIn(template), "\n"), -1) {
			references = append(references, call[1])
		}
	}
	scripts := strings.Join(scriptsOf(step), "\n")
	return slices.ContainsFunc(earlier, func(s *provisionrv1.WorkflowStep) bool {
		inTemplate := slices.Contains(references, s.GetName()) || slices.Contains(references, "")
		inScript := strings.Contains(scripts, "OUTPUT_"+strings.ReplaceAll(s.GetName(), "-", "_"))
		return (s.GetMachines() != nil || s.GetWorkflow() != nil) && (inTemplate || inScript)
	})
}
