package spec_test

import (
	"testing"

	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// An object without differences is not applied, so Diff must see every change that matters.
func TestDiffSeesSubtleChanges(t *testing.T) {
	workflow := func(fields string) *provisionrv1.Object {
		objects, err := spec.Parse("w.yaml", []byte("{apiVersion: provisionr/v1, kind: Workflow, metadata: {name: w}, spec: {"+fields+"}}"))
		if err != nil {
			t.Fatal(err)
		}
		return objects[0]
	}
	const ask, act = "{name: ask, approve: {}}", "{name: act, tell: done}"
	parameter := func(fields string) string { return "steps: [" + ask + "], parameters: [{name: p, " + fields + "}]" }
	for _, c := range []struct{ before, after, want string }{
		{"steps: [" + act + "," + ask + "]", "steps: [" + ask + "," + act + "]", "spec.steps: act, ask -> ask, act"},
		{parameter(""), parameter(`default: ""`), `spec.parameters[p].default:  -> ""`},
		{parameter(`choices: ["a, b"]`), parameter("choices: [a, b]"), `spec.parameters[p].choices: ["a, b"] -> ["a","b"]`},
	} {
		got := spec.Diff(workflow(c.before), workflow(c.after))
		if len(got) != 1 || got[0].Path+": "+got[0].Before+" -> "+got[0].After != c.want {
			t.Errorf("got %v, want %s", got, c.want)
		}
	}
}
