package spec

import (
	"regexp"
	"slices"
	"strconv"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

var (
	parameterUse = regexp.MustCompile(`\.Params\.(\w+)`)
	secretName   = regexp.MustCompile(wording.LabelPattern)
	// takesSecret matches the paths of the fields that expect the name of a secret, and so may use a secret parameter.
	takesSecret = regexp.MustCompile(`\.(secrets|workflow\.parameters)\W`)
)

// checkParameter validates the declaration of a parameter, and gives it a sample value for checking templates.
func (f *workflowChecker) checkParameter(path string, p *provisionrv1.WorkflowParameter) {
	f.data.Params[p.GetName()] = "1"
	switch p.GetType() {
	case "boolean":
		f.data.Params[p.GetName()] = true
	case "secret":
		f.secrets = append(f.secrets, p.GetName())
	}
	if len(p.GetChoices()) > 0 && (p.GetType() == "boolean" || p.GetType() == "secret") {
		f.addProblem(join(path, "choices"), "remove it", "a %s has no choices", p.GetType())
	}
	if p.Default != nil {
		f.checkParameterValue(join(path, "default"), p, p.GetDefault())
	}
}

// checkParameterValue checks a value that the manifest gives a parameter.
func (f *workflowChecker) checkParameterValue(path string, p *provisionrv1.WorkflowParameter, value string) {
	_, notNumber := strconv.ParseFloat(value, 64)
	switch _, isTruthWord := text.Truth(value); {
	case len(p.GetChoices()) > 0 && !slices.Contains(p.GetChoices(), value):
		f.addProblem(path, "one of "+wording.List(p.GetChoices()), "%s is not one of the choices", wording.Show(value))
	case p.GetType() == "number" && notNumber != nil:
		f.addProblem(path, "", "%s is not a number", wording.Show(value))
	// text.Truth accepts the empty string, but a boolean parameter needs an explicit value.
	case p.GetType() == "boolean" && (!isTruthWord || value == ""):
		f.addProblem(path, "", "%s is neither true nor false", wording.Show(value))
	case p.GetType() == "secret" && value != "" && !secretName.MatchString(value):
		f.addProblem(path, "store the value with `provisionr secret set NAME`, and give that name", "is not the name of a secret")
	}
}

// rejectSecretParameters rejects a template that uses a secret parameter in an ordinary field. It would render as the secret's name, not its
// value.
func (f *workflowChecker) rejectSecretParameters(path, template string) {
	for _, use := range parameterUse.FindAllStringSubmatch(template, -1) {
		if name := use[1]; slices.Contains(f.secrets, name) && !takesSecret.MatchString(path) {
			f.addProblem(path, "commands read it as $PARAM_"+name, "cannot contain the secret parameter %s", name)
		}
	}
}
