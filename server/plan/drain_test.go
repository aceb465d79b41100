package plan

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// poolWithMustDrain returns the pool db. mustDrain may be nil.
func poolWithMustDrain(mustDrain *bool) *provisionrv1.Pool {
	return &provisionrv1.Pool{
		Metadata: &provisionrv1.Metadata{Name: "db"},
		Spec:     &provisionrv1.PoolSpec{Rollout: &provisionrv1.RolloutPolicy{MustDrain: mustDrain}},
	}
}

// clusterThatDrains returns a cluster in which the pool db has a draining workflow.
func clusterThatDrains(t *testing.T, level uint32) *state.Snapshot {
	store := state.New()
	tx := store.Begin()
	tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: level})
	tx.Put(&provisionrv1.Workflow{
		Metadata: &provisionrv1.Metadata{Name: "leave"},
		Spec:     &provisionrv1.WorkflowSpec{Triggers: []*provisionrv1.WorkflowTrigger{{Event: "MachineDraining", Pool: "db"}}},
	})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	return store.Read()
}

// The previous release stored `mustDrain: false` as an absent field, so such a manifest must be no change until the upgrade is finished.
func TestOptOutOfDrainingIsStoredOnceTheDefaultApplies(t *testing.T) {
	for level, want := range map[uint32]bool{version.Previous.Level: false, state.LevelSafeDefaults: true} {
		r := Request{Before: clusterThatDrains(t, level), NewID: func() string { return "uid" }}
		command := r.applyCommand([]*provisionrv1.Object{state.ObjectOf(poolWithMustDrain(new(false)))})
		stored := state.OptsOutOfDrain(command.GetApplyObjects().GetObjects()[0].GetPool().GetSpec())
		if byDefault := r.Before.MustDrain(poolWithMustDrain(nil)); stored != want || byDefault != want {
			t.Errorf("level %d: the opt-out is stored: %t, and the default applies: %t; want %t for both", level, stored, byDefault, want)
		}
	}
}

// Safeguard: A plan lists opting out of mustDrain as a loss, and an undo does not opt out.
func TestOptOutOfDrainingIsNeverSilent(t *testing.T) {
	s := clusterThatDrains(t, state.LevelSafeDefaults)
	explicit, byDefault, optedOut := poolWithMustDrain(new(true)), poolWithMustDrain(nil), poolWithMustDrain(new(false))
	warns := func(was, is *provisionrv1.Pool) bool {
		return strings.Contains(strings.Join(objectLosses(s, s, state.ObjectOf(was), state.ObjectOf(is)), "\n"), "mustDrain")
	}
	if !warns(byDefault, optedOut) {
		t.Error("opting out is not listed as a loss")
	}
	if warns(explicit, byDefault) {
		t.Error("leaving it to the default is listed as a loss")
	}
	if state.OptsOutOfDrain(state.Reverted(byDefault.Spec, optedOut.Spec)) {
		t.Error("an undo has opted out")
	}
}
