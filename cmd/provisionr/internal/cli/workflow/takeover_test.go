package workflow

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A paused workflow run waits for an approval that its starter (the user on whose behalf it runs) may not give. A user who approves is
// told that the run stays paused. A user who takes the run over becomes its starter, and is told that someone else must approve.
func TestTakeOverIsExplainedAtAnApproval(t *testing.T) {
	gate := &provisionrv1.Gate{Approval: &provisionrv1.Approval{NotStarter: true}}
	r := &provisionrv1.WorkflowRun{State: runstate.Paused, Steps: []*provisionrv1.StepRun{{State: runstate.Waiting, Gate: gate}}}
	if got := stillPausedNotice(r); !strings.Contains(got, "stays paused") || takeoverNotice(r) != "" {
		t.Errorf("before the takeover, the notes are %q and %q; want only the first, about the pause", got, takeoverNotice(r))
	}
	r.State, r.TakenOver = runstate.Waiting, timestamppb.Now()
	if got := takeoverNotice(r); !strings.Contains(got, "someone else must approve") || stillPausedNotice(r) != "" {
		t.Errorf("after the takeover, the notes are %q and %q; want only the second, about the approval", stillPausedNotice(r), got)
	}
}
