package workflow

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/mask"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// unreadable replaces the bytes of an output that a template or a variable cannot carry.
const unreadable = "\uFFFD"

// Why an output cannot be read whole, for StepRun.output_problem.
var (
	problemCut     = fmt.Sprintf("is longer than %d KiB", maxOutput>>10)
	problemNUL     = "contains a NUL byte"
	problemInvalid = "is not valid UTF-8"
)

var (
	// usesOutput matches templates that call the function output.
	usesOutput = regexp.MustCompile(`\{\{([^}]*[\s(|=])?output\b`)
	// outputCall matches whatever may be such a call, with the step's name if it is spelt out.
	outputCall = regexp.MustCompile("\\boutput\\b(?:\\s+[\"`]([\\w-]+)[.\"`])?")
	// outputVariable matches the variables in which scripts get outputs.
	outputVariable = regexp.MustCompile(`\bOUTPUT_\w+`)
)

func variableOf(step string) string { return "OUTPUT_" + strings.ReplaceAll(step, "-", "_") }

// output resolves STEP to the output of a finished step, and STEP.KEY to the value in its last line of the form KEY=VALUE.
func (r *renderer) output(reference string) (string, error) {
	name, key, keyed := strings.Cut(reference, ".")
	if imagined(r.run, name) {
		return placeholder(reference), nil
	}
	i := slices.IndexFunc(r.run.GetSteps(), func(s *provisionrv1.StepRun) bool { return s.GetName() == name && s.GetEnded() != nil })
	if i < 0 {
		return "", fmt.Errorf("step %s has not run yet", name)
	}
	step := r.run.GetSteps()[i]
	if !keyed {
		return r.wholeOutput(step)
	}
	problem := step.GetOutputProblem()
	for _, line := range slices.Backward(strings.Split(step.GetOutput(), "\n")) {
		k, value, ok := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), rundeckDataPrefix), "=")
		switch {
		case !ok || strings.TrimSpace(k) != key:
		case problem != "" && strings.Contains(value, unreadable):
			return "", fmt.Errorf("the line %s=VALUE of step %s is cut or is not text: encode a binary value with base64", key, name)
		default:
			return r.unmasked(step, value)
		}
	}
	if problem == problemCut {
		return "", fmt.Errorf("the output of step %s %s, and the part that is passed on has no line %s=VALUE: print it last", name, problem, key)
	}
	return "", fmt.Errorf("step %s printed no line %s=VALUE on standard output", name, key)
}

func (r *renderer) wholeOutput(step *provisionrv1.StepRun) (string, error) {
	if problem := step.GetOutputProblem(); problem != "" {
		return "", errs.New(errs.Invalid, "the output of step %[1]s %[2]s: make %[1]s print only a short text on standard output, "+
			`or end with a line KEY=VALUE for {{ output "%[1]s.KEY" }}`, step.GetName(), problem)
	}
	return r.unmasked(step, step.GetOutput())
}

// unmasked refuses a value in which a secret was masked, unless only people will read it: it is not what the step printed.
func (r *renderer) unmasked(step *provisionrv1.StepRun, value string) (string, error) {
	if label := mask.Label(value); label != "" && !r.forPeople {
		return "", errs.New(errs.Invalid, "the output of step %s contains a secret, which is masked as %s and cannot be passed on", step.GetName(), label)
	}
	return strings.TrimSpace(value), nil
}

// passOutputs sets the variable of each of the steps whose output a script names.
func (r *renderer) passOutputs(script string, steps []*provisionrv1.StepRun, env map[string]string) {
	named := outputVariable.FindAllString(script, -1)
	for _, step := range steps {
		if name := variableOf(step.GetName()); slices.Contains(named, name) {
			value, err := r.wholeOutput(step)
			env[name], r.err = value, cmp.Or(r.err, err)
		}
	}
}

// readsOutput reports whether a script or a template reads the output of a step. inDoubt is the answer if the step's name is computed.
func readsOutput(text, step string, inDoubt bool) bool {
	_, template, _ := strings.Cut(text, "{{")
	return slices.Contains(outputVariable.FindAllString(text, -1), variableOf(step)) ||
		slices.ContainsFunc(outputCall.FindAllStringSubmatch(template, -1), func(call []string) bool { return call[1] == step || call[1] == "" && inDoubt })
}

// outputIsRead reports whether another step, or a step of a parent run, may read the output of a run's current step.
func outputIsRead(s *state.Snapshot, run *provisionrv1.WorkflowRun) bool {
	step, parent := state.CurrentStep(run), s.Run(run.GetParent())
	return anyText(run.GetSpec(), func(text string) bool { return readsOutput(text, step.GetName(), true) }) ||
		parent != nil && int(step.GetStep()) == len(run.GetSpec().GetSteps())-1 && outputIsRead(s, parent)
}

// CombinedOutput joins the distinct standard outputs of commands, of which some may be nil. If the result is not the whole as it was
// printed, problem says why, and the result has the last whole lines.
func CombinedOutput(results []*provisionrv1.CommandResult) (output, problem string) {
	var outputs []string
	seen := map[string]bool{"": true}
	for _, result := range results {
		stdout := result.GetStdout()
		if result.GetLog() == "" {
			stdout = []byte(result.GetOutput())
		}
		if result.GetStdoutCut() > 0 {
			_, stdout, _ = bytes.Cut(stdout, []byte("\n"))
			problem = problemCut
		}
		if one := strings.TrimSpace(string(stdout)); !seen[one] {
			seen[one], outputs = true, append(outputs, one)
		}
	}
	output, fault := readable(strings.Join(outputs, "\n"))
	if len(output) > maxOutput {
		_, output, _ = strings.Cut(output[len(output)-maxOutput-1:], "\n")
		problem = problemCut
	}
	return output, cmp.Or(problem, fault)
}

// responseOutput is like CombinedOutput for the body of a response, of which it keeps the first whole lines. A first line
// that is cut is marked as unreadable.
func responseOutput(body string) (output, problem string) {
	if output, problem = readable(body); len(output) > maxOutput {
		lines := output[:strings.LastIndexByte(output[:maxOutput], '\n')+1]
		return cmp.Or(lines, text.Head(output, maxOutput-len(unreadable))+unreadable), problemCut
	}
	return output, problem
}

func readable(output string) (_, problem string) {
	if strings.Contains(output, "\x00") {
		problem = problemNUL
	} else if !utf8.ValidString(output) {
		problem = problemInvalid
	}
	return strings.ReplaceAll(strings.ToValidUTF8(output, unreadable), "\x00", unreadable), problem
}

// setOutput records the output of the current step.
func (p *planner) setOutput(output, problem string) {
	if p.snapshot.FeatureLevel() < state.LevelOutput {
		problem = ""
	}
	if output != p.step.GetOutput() || problem != p.step.GetOutputProblem() {
		s := p.editStep()
		s.Output, s.OutputProblem = output, problem
	}
}

// lastResults returns the result of each machine's last command.
func lastResults(machines []*provisionrv1.MachineRun) (results []*provisionrv1.CommandResult) {
	for _, m := range machines {
		if n := len(m.GetResults()); n > 0 {
			results = append(results, m.GetResults()[n-1])
		}
	}
	return results
}
