package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/losstest"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/replace"
	"github.com/provisionr/provisionr/server/state/replay"
)

// withProvenMachine returns a cluster at a feature level, with the pool db and its one machine, m-1, which has been in service as db-1.
func withProvenMachine(t *testing.T, level uint32) *fixture {
	w, first, proven := newFixture(t), initCommand(), toPhase("m-1", ready, ready)
	first.GetInitCluster().Cluster.FeatureLevel, proven.GetSetPhase().ProvenGeneration = level, 1
	w.mustApply(first)
	w.mustApply(put(pool("db", 1)))
	w.addReadyMachine("m-1", "db", 1)
	w.mustApply(proven)
	return w
}

// Safeguard: The state machine deletes no machine that has served without a permission, whatever the leader proposes.
func TestDeletionNeedsAPermission(t *testing.T) {
	const silent = provisionrv1.Phase_PHASE_UNREACHABLE
	planned := func(w *fixture, size uint32) { w.mustApply(losstest.Approved(w.store.Read(), put(pool("db", size)))) }
	pause := &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Pool: "db", Paused: new("ann")}}}
	// After each set-up, the leader tries to terminate m-1. want is the justification that the state machine finds for that, and
	// loss.None means that it refuses. A smaller size in a manifest counts only with an approved plan. An unreachable ("silent")
	// machine may be replaced as a repair, unless its pool is paused.
	for name, tc := range map[string]struct {
		before func(*fixture)
		want   provisionrv1.Permission
	}{
		"for no reason":                {func(*fixture) {}, loss.None},
		"in a shrink without a plan":   {func(w *fixture) { w.mustApply(put(pool("db", 0))) }, loss.None},
		"in a planned shrink":          {func(w *fixture) { planned(w, 0) }, byPlan},
		"with a withdrawn approval":    {func(w *fixture) { planned(w, 0); w.mustApply(scale("db", 1)); w.mustApply(put(pool("db", 0))) }, loss.None},
		"after delete machine":         {func(w *fixture) { w.mustApply(remove("machines", "m-1")) }, byCommand},
		"when it is silent":            {func(w *fixture) { w.mustApply(toPhase("m-1", silent, ready)) }, provisionrv1.Permission_PERMISSION_REPAIR},
		"when it is silent in a pause": {func(w *fixture) { w.mustApply(toPhase("m-1", silent, ready)); w.mustApply(pause) }, loss.None},
	} {
		t.Run(name, func(t *testing.T) {
			w := withProvenMachine(t, Level)
			tc.before(w)
			err := w.apply(toPhase("m-1", terminating, ready, silent))[0].Err
			if got := w.store.Read().Machine("m-1").GetStatus().GetDeletedBy(); got != tc.want || (err != nil) != (tc.want == loss.None) {
				t.Errorf("got the permission %v and the error %v, want %v", got, err, tc.want)
			}
		})
	}
}

// A shrink that was applied before deletions needed a permission continues in release 0.5.0, even across a later generation.
func TestShrinkOfAnEarlierReleaseGoesOn(t *testing.T) {
	w := withProvenMachine(t, uint32(replay.DeletionsNeedNoPermission)-1)
	w.mustApply(put(pool("db", 0)))
	w.mustApply(raiseTo(uint32(replay.DeletionsNeedNoPermission)))
	w.mustApply(put(pool("db", 0, "alias")))
	w.mustApply(toPhase("m-1", terminating, ready))
}

func TestAutomaticDeletionIsShownForADay(t *testing.T) {
	w := withProvenMachine(t, Level)
	w.mustApply(toPhase("m-1", provisionrv1.Phase_PHASE_UNREACHABLE, ready))
	w.mustApply(toPhase("m-1", terminating, provisionrv1.Phase_PHASE_UNREACHABLE))

	cluster := w.store.Read().Cluster()
	if got := loss.RecentDeletions(cluster, start.Add(23*time.Hour)); len(got) != 1 || !slices.Equal(got[0].Machines, []string{"db-1"}) {
		t.Errorf("after 23 hours got %v, want the repair of db-1", got)
	}
	if got := loss.RecentDeletions(cluster, start.Add(25*time.Hour)); len(got) != 0 {
		t.Errorf("after 25 hours got %v, want nothing", got)
	}
}

// Safeguard: A machine on record is never deleted as a stray instance.
func TestMachineIsNoStrayInstance(t *testing.T) {
	stray := &raftlogv1.DeleteInstance{Id: "m-1", Provider: "local"}
	withProvenMachine(t, Level).mustRefuse(errs.Conflict, &raftlogv1.Command{Kind: &raftlogv1.Command_DeleteInstance{DeleteInstance: stray}})
}

// The plan removes db-2, but the state machine chooses db-3, as happens if a machine fails or recovers in between. db-2 is outdated too.
func TestMachineThatAShrinkSparesMayStillBeReplaced(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("db", 3)))
	for n, id := range []string{"m-1", "m-2", "m-3"} {
		w.addReadyMachine(id, "db", uint32(n+1))
	}
	shrink := put(pool("db", 2))
	shrink.Consents = map[string]*provisionrv1.Consents{"db": {}}
	loss.Allow(shrink.Consents["db"], loss.Remove, byPlan, 0, 2)
	w.mustApply(shrink)

	s := w.store.Read()
	for id, want := range map[string]provisionrv1.Permission{"m-1": loss.None, "m-2": byPlan} {
		outdated := loss.Of(s.Pool("db"), s.Machine(id), replace.Decision{Differs: "the pool has another provider"})
		if got := outdated.Permission(s, start); got != want {
			t.Errorf("replacing %s has the permission %v, want %v", id, got, want)
		}
	}
}
