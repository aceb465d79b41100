package spec_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// Only the servers set writtenFor. It is refused in a manifest and in an object sent to the API, and an export omits it.
func TestWrittenForCannotBeSet(t *testing.T) {
	const manifest = "apiVersion: provisionr/v1\nkind: Workflow\nmetadata: {name: a}\nspec: {%s steps: [{name: a, tell: x}]}"
	if _, err := spec.Parse("a.yaml", fmt.Appendf(nil, manifest, "writtenFor: 0.3.0,")); !strings.Contains(fmt.Sprint(err), "delete the line") {
		t.Errorf("parsing gave %v, want an error that says to delete the line", err)
	}
	objects, err := spec.Parse("a.yaml", fmt.Appendf(nil, manifest, ""))
	if err != nil {
		t.Fatal(err)
	}
	objects[0].GetWorkflow().Spec.WrittenFor = "0.2.0"
	if err := spec.ValidateAll(objects, spec.Options{}); !strings.Contains(fmt.Sprint(err), "delete the line") {
		t.Errorf("validating gave %v, want an error that says to delete the line", err)
	}
	if export, err := spec.Manifest(objects...); err != nil || strings.Contains(string(export), "writtenFor") {
		t.Errorf("the export is %s, %v; want it without writtenFor", export, err)
	}
}
