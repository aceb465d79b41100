package plan

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/meaning"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Before the upgrade is finished, the mark of a workflow is in its status. Applying the same manifest is a change, and clears the mark.
func TestApplyingAnOldWorkflowAgainLetsItRun(t *testing.T) {
	workflow := func() *provisionrv1.Workflow {
		steps := []*provisionrv1.WorkflowStep{{Name: "check", If: "no"}}
		return &provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "flow"}, Spec: &provisionrv1.WorkflowSpec{Steps: steps}}
	}
	stored, store := workflow(), state.New()
	stored.Status = &provisionrv1.WorkflowStatus{WrittenFor: meaning.Old}
	tx := store.Begin()
	tx.Put(stored)
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()

	c := &provisionrv1.Change{}
	if describeReview(stored, workflow(), c); len(c.Fields) != 1 || !strings.Contains(strings.Join(c.Warnings, ""), "step check, if: ") {
		t.Errorf("the plan is %v, want a change with a warning about step check", c)
	}
	request := Request{Before: store.Read(), NewID: func() string { return "id" }}
	applied := request.applyCommand([]*provisionrv1.Object{state.ObjectOf(workflow())}).GetApplyObjects().GetObjects()[0].GetWorkflow()
	if applied.Status = stored.Status; meaning.Mark(applied) != "" {
		t.Errorf("the command applies %v, which keeps the mark", applied)
	}
}
