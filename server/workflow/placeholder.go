package workflow

import (
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// The placeholders that the preview of a run shows for values that do not exist yet.
const (
	unknownOutput  = "<output of "
	unknownRun     = "<name of the run>"
	unknownMachine = "<name of the machine>"
)

var (
	// plainOutput matches an action that only prints an output, and namedOutput any call with a literal name.
	plainOutput = regexp.MustCompile(`\{\{-?\s*output\s+"[^"]*"\s*(\|\s*quote\s*)?-?\}\}`)
	namedOutput = regexp.MustCompile(`\boutput\s+"([^".]*)[^"]*"`)
)

func placeholder(reference string) string { return unknownOutput + reference + ">" }

func hasPlaceholder(text string) bool {
	return strings.Contains(text, unknownOutput) || strings.Contains(text, unknownRun)
}

// withPlaceholders returns a copy of a run for previews. The steps from index first on are marked as pending, with a placeholder as their
// output.
func withPlaceholders(run *provisionrv1.WorkflowRun, first int) *provisionrv1.WorkflowRun {
	run = state.ShallowCopy(run)
	run.Steps = slices.Clone(run.GetSteps()[:first])
	for i, s := range run.GetSpec().GetSteps()[first:] {
		run.Steps = append(run.Steps, &provisionrv1.StepRun{
			Step: uint32(first + i), Name: s.GetName(), State: runstate.Pending, Output: placeholder(s.GetName()),
		})
	}
	if run.GetStarted() == nil {
		run.Metadata = &provisionrv1.Metadata{Name: unknownRun}
	}
	return run
}

// outputIsPlaceholder reports whether the named step's output is a placeholder. Only [withPlaceholders] creates pending steps.
func outputIsPlaceholder(run *provisionrv1.WorkflowRun, step string) bool {
	return slices.ContainsFunc(run.GetSteps(), func(s *provisionrv1.StepRun) bool {
		return s.GetName() == step && s.GetState() == runstate.Pending
	})
}

// computesWithPlaceholder reports whether a template may use a placeholder for more than printing it. Rendering it would then be misleading.
// For example, {{ if eq (output "check") "ok" }} would compare the placeholder with "ok", and might show the branch that will not run.
func (p *planner) computesWithPlaceholder(template string) bool {
	if state.CurrentStep(p.run).GetState() != runstate.Pending {
		return false
	}
	rest := namedOutput.ReplaceAllStringFunc(plainOutput.ReplaceAllString(template, ""), func(call string) string {
		if outputIsPlaceholder(p.run, namedOutput.FindStringSubmatch(call)[1]) {
			return call
		}
		return `""`
	})
	return usesOutput.MatchString(rest)
}

// anyText reports whether has is true for any string in m, including nested messages.
func anyText(m proto.Message, has func(string) bool) (found bool) {
	_ = protorange.Range(m.ProtoReflect(), func(v protopath.Values) error { // The function does not fail.
		if text, ok := v.Index(-1).Value.Interface().(string); ok && has(text) {
			found = true
		}
		return nil
	})
	return found
}
