package attention

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// While other machines of the pool are launching successfully, a pending machine is reported only if it needs an operator. Its failure
// shows that by suggesting a command.
func TestPendingMachineIsReportedOnlyIfItNeedsAnOperator(t *testing.T) {
	for command, want := range map[string]int{"": 0, "provisionr why d-2": 1} {
		got, _ := machineConcerns(nil, []*provisionrv1.Machine{
			{Status: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY, ProviderId: "i-1", LaunchedAt: timestamppb.Now()}},
			{Status: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_PENDING, Failure: &provisionrv1.Failure{Command: command}}},
		}, time.Now())
		if len(got) != want {
			t.Errorf("command %q: got %v, want %d concerns", command, got, want)
		}
	}
}
