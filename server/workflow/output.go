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
	"github.com/provisionr/provisionr/internal/manifest/meaning"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/mask"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
)

// unreadable replaces the bytes of an output that a template or a variable cannot carry.
const unreadable = "\uFFFD"

// maxPassed bounds the output that a step passes on, in bytes: Linux allows 128 KiB for an argument or a variable (execve(2)).
// The machines of a step share maxPassedByAll, but each has at least maxOutput.
const maxPassed, maxPassedByAll = 120 << 10, 1 << 20

// Why an output cannot be read whole, for StepRun.output_problem.
var (
	problemCut     = fmt.Sprintf("is too long (%d KiB at most; %d KiB with older agents or many machines)", maxPassed>>10, maxOutput>>10)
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
	name, key, _ := strings.Cut(reference, ".")
	if imagined(r.run, name) {
		return placeholder(reference), nil
	}
	i := slices.IndexFunc(r.run.GetSteps(), func(s *provisionrv1.StepRun) bool { return s.GetName() == name && s.GetEnded() != nil })
	if i < 0 {
		return "", fmt.Errorf("step %s has not run yet", name)
	}
	return r.read(r.run.GetSteps()[i], key)
}

// read is valueOf with the secrets that the renderer may have. It refuses a masked value, unless only people will read it.
func (r *renderer) read(step *provisionrv1.StepRun, key string) (string, error) {
	value, err := valueOf(step, key)
	label, sealed := mask.Label(value), len(step.GetSealedOutput()) > 0
	if r.forPeople {
		return value, err
	}
	if sealed && r.vault != nil {
		needed := err != nil || label != ""
		if printed, failure := r.reveal(step, key, value); failure == nil || needed {
			value, label, err = printed, mask.Label(printed), failure
		}
	}
	if err != nil || label == "" {
		return value, err
	}
	given := anyText(r.run.GetSpec().GetSteps()[step.GetStep()], func(text string) bool { return text == mask.Name(label) })
	remedy := "give it to this step with `secrets`; one of the pool is passed on once the servers and agents are upgraded"
	switch {
	case given && r.release == meaning.Old:
		return value, nil // 0.2.0 masked a step's own secrets too, and passed the masks on.
	case sealed && r.vault == nil:
		remedy = "this field would store it unencrypted, so name the secret instead"
	case r.run.GetSpec().GetSteps()[step.GetStep()].GetCall() != nil:
		remedy = "a secret that a call gets back is not passed on, so take it from where that call did"
	}
	return "", errs.New(errs.Invalid, "the output of step %s contains a secret, which is masked as %s: %s", step.GetName(), label, remedy)
}

// valueOf returns the value of a key in a step's output, or without a key the whole.
func valueOf(step *provisionrv1.StepRun, key string) (string, error) {
	name, problem := step.GetName(), step.GetOutputProblem()
	switch {
	case key == "" && problem == "":
		return strings.TrimSpace(step.GetOutput()), nil
	case key == "":
		return "", errs.New(errs.Invalid, "the output of step %[1]s %[2]s: make %[1]s print only a short text on standard output, "+
			`or end with a line KEY=VALUE for {{ output "%[1]s.KEY" }}`, name, problem)
	}
	switch value, found := lastValue(step.GetOutput(), key); {
	case problem != "" && strings.Contains(value, unreadable):
		return "", fmt.Errorf("the line %s=VALUE of step %s is cut or is not text: encode a binary value with base64", key, name)
	case found:
		return value, nil
	case problem == problemCut:
		return "", fmt.Errorf("the output of step %s %s, and the part that is passed on has no line %s=VALUE: print it last", name, problem, key)
	}
	for _, result := range slices.Backward(lastResults(inState(step, runstate.Succeeded))) { // These have standard error too.
		if value, found := lastValue(result.GetOutput(), key); found && step.GetState() == runstate.Succeeded {
			return value, nil
		}
	}
	return "", fmt.Errorf("step %s printed no line %s=VALUE on standard output", name, key)
}

func lastValue(output, key string) (value string, found bool) {
	for _, line := range slices.Backward(strings.Split(output, "\n")) {
		k, value, ok := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), rundeckDataPrefix), "=")
		if ok && strings.TrimSpace(k) == key {
			return strings.TrimSpace(value), true
		}
	}
	return "", false
}

// passOutputs sets the variable of each of the steps whose output a script names.
func (r *renderer) passOutputs(script string, steps []*provisionrv1.StepRun, env map[string]string) {
	named := outputVariable.FindAllString(script, -1)
	for _, step := range steps {
		if name := variableOf(step.GetName()); slices.Contains(named, name) {
			value, err := r.read(step, "")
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
// For 0.2.0 it joins the last 16 KiB of both streams, whatever they hold.
func CombinedOutput(release meaning.Release, results []*provisionrv1.CommandResult) (output, problem string) {
	var outputs []string
	seen := map[string]bool{"": true}
	for _, result := range results {
		stdout := result.GetStdout()
		if result.GetLog() == "" || release == meaning.Old && result.GetOutput() != "" {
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
	if release == meaning.Old {
		return clip(strings.Join(outputs, "\n")), problem
	}
	output, fault := readable(strings.Join(outputs, "\n"))
	if len(output) > maxPassed {
		_, output, _ = strings.Cut(output[len(output)-maxPassed-1:], "\n")
		problem = problemCut
	}
	return output, cmp.Or(problem, fault)
}

// responseOutput is like CombinedOutput for the body of a response, of which it keeps the first whole lines. A first line
// that is cut is marked as unreadable.
func (x *executor) responseOutput(body string) (output, problem string) {
	if feature.RunWrittenFor(x.Store.Read(), x.run) == meaning.Old {
		return clip(body), ""
	}
	if len(body) <= maxPassed && outputIsRead(x.Store.Read(), x.run) {
		return readable(body)
	}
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
func (p *planner) setOutput(output, problem string, sealed []byte) {
	if p.snapshot.FeatureLevel() < state.LevelOutput {
		problem = ""
	}
	if output != p.step.GetOutput() || problem != p.step.GetOutputProblem() {
		s := p.editStep()
		s.Output, s.OutputProblem, s.SealedOutput = output, problem, sealed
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
