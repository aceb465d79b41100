package state

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Ann starts and approves a run. A user of that name who was created later is somebody else.
func TestNewUserOfTheSameNameRevivesNoRunOrApproval(t *testing.T) {
	ann, at := &provisionrv1.Caller{Kind: "user", Name: "ann", Role: provisionrv1.Role_ROLE_ADMIN}, timestamppb.Now()
	run, answer := &provisionrv1.WorkflowRun{Starter: ann, Started: at}, &provisionrv1.ApprovalAnswer{Caller: ann, Time: at}
	for createdAfter, want := range map[time.Duration]bool{-time.Hour: true, time.Hour: false} {
		tx := New().Begin()
		tx.Put(&provisionrv1.User{
			Metadata: &provisionrv1.Metadata{Name: "ann", Created: timestamppb.New(at.AsTime().Add(createdAfter))},
			Spec:     &provisionrv1.UserSpec{Role: ann.Role},
		})
		mayRun, approved := !tx.StarterLostRight(run), tx.AnswerCounts(run, &provisionrv1.Approval{}, answer)
		if mayRun != want || approved != want {
			t.Errorf("created after %s: may run = %t, approved = %t, want both %t", createdAfter, mayRun, approved, want)
		}
	}
}
