package state

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// Until then, some servers may still apply the log as if the machine were held.
func TestMoveEndsARunsHoldOnlyOnceAllServersAreUpgraded(t *testing.T) {
	moving := &provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: "m-1"},
		Status: &provisionrv1.MachineStatus{
			Turn: &provisionrv1.Turn{}, Standby: timestamppb.Now(), Agent: &provisionrv1.AgentStatus{Level: LevelSafeDefaults},
		},
	}
	work := &provisionrv1.MachineWork{Waves: []string{"1"}, Steps: []*provisionrv1.MachineStep{{Run: []string{"stop"}}, {Action: "replace"}}}
	replacing := &provisionrv1.WorkflowRun{
		Metadata: &provisionrv1.Metadata{Name: "renew-1"}, State: runstate.Running,
		Spec:  &provisionrv1.WorkflowSpec{Steps: []*provisionrv1.WorkflowStep{{Machines: work}}},
		Steps: []*provisionrv1.StepRun{{Machines: []*provisionrv1.MachineRun{{Id: "m-1", State: runstate.Running, Step: 1}}}},
	}
	for level, want := range map[uint32]bool{uint32(replay.HoldsOutlastStandby) - 1: true, uint32(replay.HoldsOutlastStandby): false} {
		tx := New().Begin()
		tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: level})
		tx.Put(replacing)
		if got := tx.RunHold(moving) != nil; got != want {
			t.Errorf("at feature level %d: held = %t, want %t", level, got, want)
		}
	}
}
