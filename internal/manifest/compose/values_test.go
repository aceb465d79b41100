package compose_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/compose"
	"github.com/provisionr/provisionr/internal/manifest/spec"
)

func TestVarHasATypeUnlessItOverridesText(t *testing.T) {
	sources := []spec.Source{pool("a", onDebian+`variables: {flag: true, count: 1, word: "1"}`)}
	for argument, want := range map[string]string{
		"flag=false": "false boolean", "count=1.10": "1.10 number", "word=false": "false ", "count=auto": "auto ", "count=1 # a": "1 # a ",
		"flag=no": "refused",
	} {
		variable, _ := compose.ParseVariable(argument)
		got := "refused"
		if objects, err := spec.ParseAll(sources, spec.Options{Inputs: compose.Inputs{Variables: []compose.Variable{variable}}}); err == nil {
			name, _, _ := strings.Cut(argument, "=")
			got = objects[0].GetPool().Spec.Variables[name] + " " + objects[0].GetPool().Spec.VariableTypes[name]
		}
		if got != want {
			t.Errorf("--var %s gives %q, want %q", argument, got, want)
		}
	}
}
