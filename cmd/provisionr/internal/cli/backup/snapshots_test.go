package backup

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: A restore does not set data aside on a machine that is about to be deleted.
func TestRestoreIsRefusedOnAMachineThatLeaves(t *testing.T) {
	for name, c := range map[string]struct {
		status  *provisionrv1.MachineStatus
		refused bool
	}{
		"degraded":       {&provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_DEGRADED}, false},
		"to be replaced": {&provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY, Replace: "a test"}, true},
		"draining":       {&provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_DRAINING}, true},
	} {
		if err := refuseIfLeaving(&provisionrv1.Machine{Status: c.status}); errs.Is(err, errs.Conflict) != c.refused {
			t.Errorf("%s: got %v, want refused %v", name, err, c.refused)
		}
	}
}
