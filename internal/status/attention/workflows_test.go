package attention

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestWorkflowThatAwaitsAReviewIsAConcern(t *testing.T) {
	spec := &provisionrv1.WorkflowSpec{WrittenFor: "0.2.0", Steps: []*provisionrv1.WorkflowStep{{Name: "check", If: "no"}}}
	got := workflowConcerns([]*provisionrv1.WorkflowInfo{{Workflow: &provisionrv1.Workflow{Spec: spec}}})
	if len(got) != 1 || !strings.Contains(got[0].Title, "apply it again") || !strings.Contains(got[0].Detail, "step check, if: ") {
		t.Errorf("got %v, want one concern that names the step and the remedy", got)
	}
}
