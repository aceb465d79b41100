package object

import (
	"strings"
	"testing"
)

// For any path, findField either fails or returns a field in whose tree every nested field has a type name.
func FuzzExplain(f *testing.F) {
	for _, path := range []string{"", "pools.spec.files[].path", "workflow.spec.steps", "pool.kind.x", ".."} {
		f.Add(path)
	}
	f.Fuzz(func(t *testing.T, path string) {
		field, err := findField(path)
		if err != nil {
			return
		}
		var tree strings.Builder
		field.writeTree(&tree, nil)
		for line := range strings.Lines(tree.String()) {
			if strings.Contains(line, "<nil>") {
				t.Errorf("a field has no type: %s", line)
			}
		}
	})
}
