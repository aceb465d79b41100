package restored

import (
	"strings"
	"testing"
)

func TestAdviceFitsThePartsThatDiffer(t *testing.T) {
	if got := describeParts([]string{PartMembers}); strings.Contains(got, "manifests") || !strings.Contains(got, "other differences") {
		t.Errorf("only the members differ: %s", got)
	}
	if got := describeParts([]string{PartSpec, PartMembers}); !strings.Contains(got, "manifests") {
		t.Errorf("the spec differs too: %s", got)
	}
}
