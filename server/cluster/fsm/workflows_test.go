package fsm

import (
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/meaning"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A workflow that was stored at feature level 5 (release 0.2.0) gets that release recorded in its status when the cluster reaches level
// 7. The record survives edits, until the spec itself sets writtenFor. A workflow that was stored at level 6 needs no record.
func TestWorkflowKeepsItsMeaning(t *testing.T) {
	w := newFixture(t)
	first := initCommand()
	first.GetInitCluster().Cluster.FeatureLevel = 5
	w.mustApply(first)
	// store applies a workflow, and checks the release that its status records.
	store := func(name string, spec *provisionrv1.WorkflowSpec, want string) {
		t.Helper()
		flow := &provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: name}, Spec: spec}
		w.mustApply(put(&provisionrv1.Object{Kind: &provisionrv1.Object_Workflow{Workflow: flow}}))
		if got := w.store.Read().Workflow(name).GetStatus().GetWrittenFor(); got != want {
			t.Errorf("%s records %q, want %q", name, got, want)
		}
	}
	raise := func(level uint32) {
		w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{SetFeatureLevel: &raftlogv1.SetFeatureLevel{Level: level}}})
	}
	same := &provisionrv1.WorkflowSpec{}
	store("old", same, "")
	raise(6)
	store("old", same, "")
	store("new", same, "")
	raise(7)
	store("old", same, "0.2.0")
	store("new", same, "")
	store("old", &provisionrv1.WorkflowSpec{Triggers: []*provisionrv1.WorkflowTrigger{{Schedule: "@daily"}}}, "0.2.0")
	store("old", &provisionrv1.WorkflowSpec{WrittenFor: "0.3.0"}, "")
}

// The migration leaves a mark only on a workflow that would behave differently, and applying that workflow unchanged clears it.
func TestMigrationMarksOnlyWorkflowsThatDiffer(t *testing.T) {
	w := newFixture(t)
	first := initCommand()
	first.GetInitCluster().Cluster.FeatureLevel = 5
	w.mustApply(first)
	store := func(name, condition string) {
		spec := &provisionrv1.WorkflowSpec{Steps: []*provisionrv1.WorkflowStep{{Name: "a", If: condition}}}
		w.mustApply(put(state.ObjectOf(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: name}, Spec: spec})))
	}
	wantMark := func(name, want string) {
		t.Helper()
		if got := meaning.Mark(w.store.Read().Workflow(name)); got != want {
			t.Errorf("%s has the mark %q, want %q", name, got, want)
		}
	}
	store("same", "false")
	store("differs", "no")
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{SetFeatureLevel: &raftlogv1.SetFeatureLevel{Level: Level}}})
	wantMark("same", "")
	wantMark("differs", meaning.Old)
	store("differs", "no")
	wantMark("differs", "")
}
