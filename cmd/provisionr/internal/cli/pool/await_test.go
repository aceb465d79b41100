package pool

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestWaitOutlastsAMachineThatIsStillStarting(t *testing.T) {
	begin := time.Unix(0, 0)
	r := &provisionrv1.RolloutStatus{Machines: []*provisionrv1.RolloutMachine{
		{Machine: "web-1", State: "turn", Deadline: timestamppb.New(begin.Add(20 * time.Minute))},
		{Machine: "web-2", State: "failing"},
	}}
	var s stallDetector
	minutes := 0
	for minutes < 60 && s.checkStalled(r, begin.Add(time.Duration(minutes)*time.Minute)) == nil {
		minutes++
	}
	if minutes != 20 {
		t.Errorf("the wait gives up after %d minutes, want 20", minutes)
	}
}
