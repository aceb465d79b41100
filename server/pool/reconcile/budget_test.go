package reconcile_test

import (
	"context"
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// rareLists is an hourly rate limit that allows a one-page list of instances every 6 minutes while machines change, and every 12
// otherwise.
const rareLists = 60

// A slowly booting machine is not failed for being absent from a list that predates its launch.
func TestOldListFailsNoMachine(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.Capabilities.ListPage, w.cloud.Capabilities.CallsPerHour = 50, rareLists
		w.SetBoot(2 * time.Minute)
		w.Pool("web", 1)
		w.Start(ctx, nil)
		w.Until("it is ready", w.Ready("web", 1))
		if launches, lists := w.cloud.Calls("launch"), w.cloud.Calls("list"); launches != 1 || lists != 1 {
			t.Errorf("%d launches and %d lists, want one each", launches, lists)
		}
	})
}

// An orphaned instance is terminated only once, although it remains in the cached list for minutes.
func TestOrphanIsReapedOnce(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.Capabilities.ListPage, w.cloud.Capabilities.CallsPerHour = 50, rareLists
		w.cloud.Add(w.Read().Cluster().GetId(), &provisionrv1.LaunchRequest{MachineId: "m-orphan"})
		w.Start(ctx, nil)
		time.Sleep(20 * time.Minute)
		if calls, left := w.cloud.Calls("terminate"), len(w.cloud.Instances()); calls != 1 || left != 0 {
			t.Errorf("%d calls left %d instances, want 1 and 0", calls, left)
		}
	})
}

// A provider's outage is reported only after a second failed list, even if lists are minutes apart.
func TestOneFailedListIsNoOutage(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.Capabilities.ListPage, w.cloud.Capabilities.CallsPerHour = 50, rareLists
		w.cloud.SetFault(func(string, string) error { return context.DeadlineExceeded })
		w.Pool("web", 1)
		w.Start(ctx, nil)
		took := w.Until("the outage shows", func(s *state.Snapshot) bool {
			return strings.Contains(s.MachineNamed("web-1").GetStatus().GetReason(), "no answer since")
		})
		if took < 6*time.Minute {
			t.Errorf("an outage shows after %s, before the second list", took)
		}
	})
}
