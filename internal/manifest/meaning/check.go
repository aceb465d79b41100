package meaning

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxOperations limits the template operations for checking one workflow.
const maxOperations = 2_000_000

// differenceByField describes, for each field of a workflow step, how releases 0.2.0 and 0.3.0 interpret it differently.
var differenceByField = map[string]string{
	"if":        "0.2.0 skips the step only for nothing, false and 0, and 0.3.0 also for words such as no and False",
	"call.url":  "0.2.0 escapes a value before functions such as printf, and 0.3.0 after them, unless `| asPath` follows",
	"call.body": "0.2.0 pastes a value, and 0.3.0 keeps it one value, unless `| asList` or `| asIs` follows",
	"apply":     "0.2.0 pastes a value and has no .Machine, and 0.3.0 keeps it one value, unless `| asList` or `| asIs` follows",
	"script":    "0.2.0 runs it with /bin/sh, and 0.3.0 with its #! line",
}

// refusals renders a step, and returns the [Refusal] errors by field name. It ignores other errors.
func (r Reader) refusals(s *provisionrv1.WorkflowStep) map[string]error {
	found := map[string]error{}
	_, _, found["if"] = r.Condition(s.GetIf())
	if call := s.GetCall(); call != nil {
		_, found["call.url"] = r.URL(call.GetUrl())
		_, found["call.body"] = r.Body(call)
	}
	if s.GetApply() != "" {
		_, found["apply"] = r.Manifest(s.GetApply())
	}
	for _, m := range slices.Concat(s.GetMachines().GetSteps(), s.GetMachines().GetUndo()) {
		if _, err := r.Release.Script(m.GetScript()); err != nil {
			found["script"] = err
		}
	}
	maps.DeleteFunc(found, func(_ string, err error) bool { return !errors.As(err, new(Refusal)) })
	return found
}

func constantOutput(output string) tmpl.Outputs {
	return func(string) (string, error) { return output, nil }
}

// Check verifies that a stored workflow can run as its author intended. Releases 0.2.0 (Old) and 0.3.0 (Current) render some
// templates differently, and r is the release that the workflow was written for, which may be Unknown. For example, the JSON body
// [{{ .Params.v }}] with the value "1,2" gives [1,2] in 0.2.0 and ["1,2"] in 0.3.0.
//
// Check renders every step in advance, with "1" as the output of each step. It returns the first [Refusal], the error for a field that
// is ambiguous or unsafe under r's semantics.
func (r Release) Check(spec *provisionrv1.WorkflowSpec, data tmpl.Run) error {
	if r == Current {
		return nil
	}
	reader := Reader{Release: r, Budget: &tmpl.Budget{Operations: maxOperations}, Data: data, Output: constantOutput("1")}
	for _, s := range spec.GetSteps() {
		if runs, _, err := reader.Condition(s.GetIf()); err == nil && !runs && !strings.Contains(s.GetIf(), "output") {
			continue
		}
		if found := reader.refusals(s); len(found) > 0 {
			field := slices.Min(slices.Collect(maps.Keys(found)))
			return fmt.Errorf("step %s, %s: %w", s.GetName(), field, found[field])
		}
	}
	return nil
}

// CheckDefaults is like Check, with the parameters' default values.
func (r Release) CheckDefaults(spec *provisionrv1.WorkflowSpec) error {
	return r.Check(spec, sampleData(spec, ""))
}

// Differences lists the fields of a workflow that 0.2.0 and 0.3.0 interpret differently. It tries the parameters' defaults and a few
// typical values.
func Differences(spec *provisionrv1.WorkflowSpec) (all []string) {
	budget := &tmpl.Budget{Operations: maxOperations}
	for _, s := range spec.GetSteps() {
		found := map[string]error{}
		for _, value := range []string{"", "no", "1,2"} {
			both := Reader{Release: Unknown, Budget: budget, Data: sampleData(spec, value), Output: constantOutput(cmp.Or(value, "1"))}
			old := both
			old.Release = Old
			for field, err := range both.refusals(s) {
				// Ignore a sample value that would break the field under 0.2.0, because the author cannot have intended such values.
				if errors.Is(err, ErrUnknown) && (value == "" || old.refusals(s)[field] == nil) {
					found[field] = err
				}
			}
		}
		for _, field := range slices.Sorted(maps.Keys(found)) {
			all = append(all, fmt.Sprintf("step %s, %s: %s", s.GetName(), field, differenceByField[field]))
		}
	}
	for _, t := range spec.GetTriggers() {
		if both, _ := Unknown.Schedule(t); len(both) > 1 {
			all = append(all, "schedule "+t.GetSchedule()+": with */N in a day field, 0.2.0 needs one day field to match, and 0.3.0 both")
		}
	}
	return all
}

// sampleData returns template data in which each parameter is set to value if it accepts that value, and otherwise to its default.
func sampleData(spec *provisionrv1.WorkflowSpec, value string) tmpl.Run {
	data := tmpl.Run{Params: map[string]any{}, Run: "run-1", Workflow: "workflow"}
	for _, p := range spec.GetParameters() {
		anyText := cmp.Or(p.GetType(), "text") == "text" && len(p.GetChoices()) == 0
		switch {
		case p.GetType() == "boolean":
			data.Params[p.GetName()] = true
		case value != "" && (anyText || slices.Contains(p.GetChoices(), value)):
			data.Params[p.GetName()] = value
		default:
			data.Params[p.GetName()] = cmp.Or(p.GetDefault(), "1")
		}
	}
	return data
}

// Warnings returns warnings about schedules that never fire and, unless spec.writtenFor is set, about the workflow's [Differences].
// spec may be nil.
func Warnings(spec *provisionrv1.WorkflowSpec) (warnings []string) {
	for _, t := range spec.GetTriggers() {
		if s, err := Unknown.Schedule(t); err == nil && s.Next(time.Unix(0, 0)).IsZero() {
			warnings = append(warnings, fmt.Sprintf("schedule %s names a date that never comes: the day comes before the month", t.GetSchedule()))
		}
	}
	if spec.GetWrittenFor() != "" {
		return warnings
	}
	for _, difference := range Differences(spec) {
		warnings = append(warnings, difference+". A stored workflow keeps its meaning, and a new one gets that of 0.3.0; to choose, "+writtenForHint)
	}
	return warnings
}
