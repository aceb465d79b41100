package fsm

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// A stopped machine is either started again or replaced, according to safety.whenStopped. New pools default to starting it. Until the
// upgrade from 0.5.0 is finished, an older pool keeps the old default, replacing, unless its manifest has used the setting.
func TestPoolOfAnEarlierReleaseReplacesStoppedMachinesUntilSomebodyChooses(t *testing.T) {
	w := clusterUnder(t, replay.NewPoolsReplaceStopped)
	w.mustApply(put(pool("old", 1)))
	w.mustApply(raiseTo(uint32(replay.NewPoolsReplaceStopped)))
	chosen := pool("old", 2)
	chosen.GetPool().Spec.Safety = &provisionrv1.Safety{WhenStopped: "start"}
	for _, step := range []struct {
		what       string
		object     *provisionrv1.Object
		generation uint64
		starts     bool
	}{
		{what: "the same manifest", object: pool("old", 1), generation: 1, starts: false},
		{what: "another change", object: pool("old", 2), generation: 2, starts: false},
		{what: "the setting", object: chosen, generation: 3, starts: true},
		{what: "removing the setting", object: pool("old", 2), generation: 4, starts: true},
		{what: "a new pool", object: pool("new", 1), generation: 1, starts: true},
	} {
		w.mustApply(put(step.object))
		got := w.store.Read().Pool(step.object.GetPool().GetMetadata().GetName())
		if got.GetMetadata().GetGeneration() != step.generation || state.StartsStopped(got) != step.starts {
			t.Errorf("after %s: got %v, want generation %d and starting %t", step.what, got, step.generation, step.starts)
		}
	}
}
