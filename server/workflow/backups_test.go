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

func (w *testEnv) setBackups(b *provisionrv1.Backups) {
	w.Pool("web", 2, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Backups = b })
}

// Enabling backups creates the pool's backup workflows, and disabling them deletes those workflows. A user's copy is left alone.
func TestWorkflowsOfBackupsFollowTheirPool(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.must(w.apply(admin("ann"), "kind: Workflow\nmetadata: {name: copy, annotations: {provisionr/backups: web}}\nspec: {steps: [{name: a, tell: b}]}"))
		// This backup runs at 00:10 and stops a service. A TurnBegun event records each machine's interruption.
		w.setBackups(&provisionrv1.Backups{Paths: []string{"/srv"}, Stop: []string{"app"}, Schedule: "10 0 * * *"})
		time.Sleep(20 * time.Minute)
		if r := w.Read().Run("backups-web-save-1"); r.GetState() != runstate.Succeeded || len(w.events("TurnBegun")) != 2 {
			t.Errorf("turns = %q, run = %v; want a successful run that interrupted both machines", w.events("TurnBegun"), r)
		}
		w.setBackups(nil)
		time.Sleep(time.Minute)
		if left := slices.Collect(w.Read().Workflows()); len(left) != 1 || left[0].Metadata.Name != "copy" {
			t.Errorf("workflows = %v, want only the user's copy", left)
		}
	})
}

// A drill (a test restore on a temporary pool) survives a change of leader, deletes its pool, and does not fire other workflows'
// triggers.
func TestScheduledDrillOutlastsALeaderAndLeavesNothing(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.setBackups(&provisionrv1.Backups{Paths: []string{"/srv"}, Drill: &provisionrv1.Drill{Schedule: "5 0 * * *"}})
		time.Sleep(3 * time.Minute)
		w.installWithTriggers(`{event: MachineReady}`, notifyParamX)
		w.Until("the drill has its pool", func(s *state.Snapshot) bool { return s.IsDrill("web-drill") })
		w.restartLeader()
		time.Sleep(20 * time.Minute)
		s := w.Read()
		if poolview.Of(s, s.Pool("web")).Status().Backups.Restored == nil || s.Pool("web-drill") != nil {
			t.Errorf("run = %v, pool = %v; want a recorded restore and no pool", s.Run("backups-web-drill-1"), s.Pool("web-drill"))
		}
		w.wantTriggeredRuns() // No run has started.
	})
}

// A drill of web would name its temporary pool web-drill. If a user's pool has that name, the drill must fail and not touch it.
func TestDrillLeavesAPoolOfItsNameAlone(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.Pool("web-drill", 0)
		before := w.Read().Pool("web-drill").Spec
		w.setBackups(&provisionrv1.Backups{Paths: []string{"/srv"}})
		time.Sleep(5 * time.Minute)
		w.startWorkflowWithSteps(`{name: a, drill: web}`)
		w.waitForRun(runstate.Failed, "needs the name of pool web-drill")
		if time.Sleep(time.Minute); !proto.Equal(w.Read().Pool("web-drill").GetSpec(), before) {
			t.Error("the drill changed the user's pool web-drill, want it untouched")
		}
	})
}

func TestDrillTakesNoDiskOrAddress(t *testing.T) {
	pool := &provisionrv1.PoolSpec{
		Backups: &provisionrv1.Backups{}, Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{Keep: true}}},
		Placement: &provisionrv1.Placement{PublicAddresses: []string{"192.0.2.1"}},
	}
	if d := drillSpec(pool, "db-1"); d.Hardware.Disks[0].Keep || d.Placement.PublicAddresses != nil || !pool.Hardware.Disks[0].Keep {
		t.Errorf("drill = %v, pool = %v; want a drill without kept disks or reserved addresses, and the pool unchanged", d, pool)
	}
}
