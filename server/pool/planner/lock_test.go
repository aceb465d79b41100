package planner_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A machine that is still being configured (converging) an hour after its deadline normally fails. With packageLock "auto", it first
// has to wait until the pool's exact package versions are resolved. They are not resolved here, so the deadline must not apply.
func TestNoDeadlineWhileTheLockIsPending(t *testing.T) {
	for lock, fails := range map[string]bool{"": true, "auto": false} {
		s := newScene(1, func(p *provisionrv1.Pool) { p.Spec.PackageLock = lock })
		s.machine(1, provisionrv1.Phase_PHASE_CONVERGING, func(m *provisionrv1.Machine) { m.Status.Deadline = timestamppb.New(epoch) })
		if got := strings.Join(s.plan(t, epoch.Add(time.Hour)), "; "); strings.Contains(got, "converge deadline") != fails {
			t.Errorf("with packageLock %q, the plan is %q, want a missed deadline: %t", lock, got, fails)
		}
	}
}
