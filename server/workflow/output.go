package workflow

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// usesOutput matches templates that call the function output.
var usesOutput = regexp.MustCompile(`\{\{([^}]*[\s(|])?output\b`)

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
	output := strings.TrimSpace(r.run.GetSteps()[i].GetOutput())
	if !keyed {
		return output, nil
	}
	for _, line := range slices.Backward(strings.Split(output, "\n")) {
		if k, value, ok := strings.Cut(strings.TrimPrefix(line, rundeckDataPrefix), "="); ok && strings.TrimSpace(k) == key {
			return strings.TrimSpace(value), nil
		}
	}
	return "", fmt.Errorf("step %s printed no line %s=VALUE", name, key)
}
