package reconcile_test

import (
	"context"
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// rareLists is a budget that allows a list of one page every 6 minutes while machines change, and every 12 at rest.
const rareLists = 60

// TestOldListFailsNoMachine: the only list in a machine's slow boot is one from before its launch.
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

// TestOrphanIsReapedOnce: it stays in the last list for minutes.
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

// TestOneFailedListIsNoOutage: the next list comes later than an outage would show.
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
