package workflow

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

func (w *world) backUp(b *provisionrv1.Backups) {
	w.Pool("web", 2, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Backups = b })
}

func TestWorkflowsOfBackupsFollowTheirPool(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.must(w.apply(admin("ann"), "kind: Workflow\nmetadata: {name: copy, annotations: {provisionr/backups: web}}\nspec: {steps: [{name: a, tell: b}]}"))
		w.backUp(&provisionrv1.Backups{Paths: []string{"/srv"}, Stop: []string{"app"}, Schedule: "10 0 * * *"})
		time.Sleep(20 * time.Minute)
		if r := w.Read().Run("backups-web-save-1"); r.GetState() != runstate.Succeeded || len(w.events("TurnBegun")) != 2 {
			t.Errorf("turns: %q; run: %v", w.events("TurnBegun"), r)
		}
		w.backUp(nil)
		time.Sleep(time.Minute)
		if left := slices.Collect(w.Read().Workflows()); len(left) != 1 || left[0].Metadata.Name != "copy" {
			t.Errorf("left: %v", left)
		}
	})
}

func TestScheduledDrillOutlastsALeaderAndLeavesNothing(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.backUp(&provisionrv1.Backups{Paths: []string{"/srv"}, Drill: &provisionrv1.Drill{Schedule: "5 0 * * *"}})
		time.Sleep(3 * time.Minute)
		w.triggered(`{event: MachineReady}`, tellX)
		w.Until("the drill has its pool", func(s *state.Snapshot) bool { return s.IsDrill("web-drill") })
		w.failOver()
		time.Sleep(20 * time.Minute)
		s := w.Read()
		if poolview.Of(s, s.Pool("web")).Status().Backups.Restored == nil || s.Pool("web-drill") != nil {
			t.Errorf("run: %v; pool: %v", s.Run("backups-web-drill-1"), s.Pool("web-drill"))
		}
		w.fired()
	})
}

func TestDrillLeavesAPoolOfItsNameAlone(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.Pool("web-drill", 0)
		before := w.Read().Pool("web-drill").Spec
		w.backUp(&provisionrv1.Backups{Paths: []string{"/srv"}})
		time.Sleep(5 * time.Minute)
		w.launch(`{name: a, drill: web}`)
		w.reaches(runstate.Failed, "needs the name of pool web-drill")
		if time.Sleep(time.Minute); !proto.Equal(w.Read().Pool("web-drill").GetSpec(), before) {
			t.Error("the pool has changed")
		}
	})
}

func TestDrillTakesNoDiskOrAddress(t *testing.T) {
	pool := &provisionrv1.PoolSpec{
		Backups: &provisionrv1.Backups{}, Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{Keep: true}}},
		Placement: &provisionrv1.Placement{PublicAddresses: []string{"192.0.2.1"}},
	}
	if d := drillSpec(pool, "db-1"); d.Hardware.Disks[0].Keep || d.Placement.PublicAddresses != nil || !pool.Hardware.Disks[0].Keep {
		t.Errorf("drill: %v; pool: %v", d, pool)
	}
}
