package restored

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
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

func TestResumingSaysThatANewerHoldEnds(t *testing.T) {
	m := &provisionrv1.Machine{Status: &provisionrv1.MachineStatus{Comparison: &provisionrv1.Comparison{Differs: []string{PartHold}}}}
	if got := describeHoldEnd(m); !strings.Contains(got, "its hold ends") {
		t.Errorf("held since the snapshot: got %q, want a warning", got)
	}
	m.Status.Hold = &provisionrv1.Hold{}
	if got := describeHoldEnd(m); got != "" {
		t.Errorf("released since the snapshot: got %q, want no warning", got)
	}
}
