package plan

import (
	"github.com/provisionr/provisionr/internal/manifest/meaning"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// describeReview describes the apply of a workflow that refuses to run because it was written for release 0.2.0. The apply lets it run
// under today's rules, so it is a change even if the manifest is the same.
func describeReview(stored, wanted *provisionrv1.Workflow, c *provisionrv1.Change) {
	if len(meaning.Differences(stored)) == 0 {
		return
	}
	c.Fields = append(c.Fields, &provisionrv1.FieldChange{Path: "rules", Before: "those of 0.2.0", After: "the current ones"})
	reviewed := &provisionrv1.Workflow{Spec: wanted.GetSpec(), Status: &provisionrv1.WorkflowStatus{WrittenFor: meaning.Mark(stored)}}
	for _, difference := range meaning.Differences(reviewed) {
		c.Warnings = append(c.Warnings, "it will run again, and may behave differently: "+difference)
	}
}

// markReviewed makes an apply clear the mark in a workflow's status, if that would keep the applied workflow from running. Only a
// cluster whose upgrade is not finished has such marks, and its state machine clears one only when the spec names the later release.
// It modifies objects in place.
func markReviewed(snapshot *state.Snapshot, objects []*provisionrv1.Object) {
	for _, o := range objects {
		w := o.GetWorkflow()
		applied := &provisionrv1.Workflow{Spec: w.GetSpec(), Status: snapshot.Workflow(w.GetMetadata().GetName()).GetStatus()}
		if len(meaning.Differences(applied)) > 0 {
			w.Spec.WrittenFor = meaning.Reviewed
		}
	}
}
