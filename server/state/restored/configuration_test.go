package restored

import (
	"strings"
	"testing"
)

// After a restore, a machine whose spec differs gets the advice to apply the manifests again. If only its list of peers differs, other
// machines are the cause.
func TestAdviceFitsThePartsThatDiffer(t *testing.T) {
	if got := describeParts([]string{PartMembers}); strings.Contains(got, "manifests") || !strings.Contains(got, "other differences") {
		t.Errorf("only the members differ: got %q, want advice about other differences and not about manifests", got)
	}
	if got := describeParts([]string{PartHold}); strings.Contains(got, "manifests") || !strings.Contains(got, "machine hold") {
		t.Errorf("only the hold differs: got %q, want the commands for holds and no advice about manifests", got)
	}
	if got := describeParts([]string{PartSpec, PartMembers}); !strings.Contains(got, "manifests") {
		t.Errorf("the spec differs too: got %q, want advice about manifests", got)
	}
}
