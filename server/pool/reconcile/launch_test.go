package reconcile_test

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A provider that first builds its image must not use up the time that the machine has to boot.
func TestSlowLaunchLeavesTheWholeBootDeadline(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Break(func(string) bool { return true })
		w.Start(ctx, func(_ *reconciletest.Server, point string) {
			if point == "launch.before" {
				time.Sleep(9 * time.Minute)
			}
		})
		w.Pool("web", 1)
		w.Until("the machine boots", func(s *state.Snapshot) bool {
			return s.MachineNamed("web-1").GetStatus().GetPhase() == provisionrv1.Phase_PHASE_BOOTING
		})
		deadline := w.Read().MachineNamed("web-1").GetStatus().GetDeadline().AsTime()
		if left := time.Until(deadline).Round(time.Minute); left != 10*time.Minute {
			t.Errorf("the machine has %s to boot, want 10m", left)
		}
	})
}
