package poolview

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A turn is the period in which a machine may interrupt its services. If a rollout is undone after a turn's deadline has passed, the
// turn gets the default 10 minutes again.
func TestLateUndoRenewsTheDeadlineOfATurn(t *testing.T) {
	undone := time.Unix(1e9, 0)
	p := &provisionrv1.Pool{Rollout: &provisionrv1.Rollout{Since: timestamppb.New(undone)}}
	turn := &provisionrv1.Turn{Deadline: timestamppb.New(undone.Add(-time.Hour))}
	if got := TurnDeadline(p, turn).AsTime().Sub(undone); got != 10*time.Minute {
		t.Errorf("the turn has %s after the undo, want 10m", got)
	}
}
