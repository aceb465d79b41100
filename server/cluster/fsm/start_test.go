package fsm

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestPoolOfAnEarlierReleaseReplacesStoppedMachinesUntilSomebodyChooses(t *testing.T) {
	w, first := newFixture(t), initCommand()
	first.GetInitCluster().Cluster.FeatureLevel = state.LevelLosses - 1
	w.must(first)
	w.must(put(pool("old", 1)))
	w.must(&raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{SetFeatureLevel: &raftlogv1.SetFeatureLevel{Level: Level}}})
	chosen := pool("old", 2)
	chosen.GetPool().Spec.Safety = &provisionrv1.Safety{WhenStopped: "start"}
	for _, step := range []struct {
		what       string
		object     *provisionrv1.Object
		generation uint64
		starts     bool
	}{
		{"the same manifest", pool("old", 1), 1, false},
		{"another change", pool("old", 2), 2, false},
		{"the setting", chosen, 3, true},
		{"removing the setting", pool("old", 2), 4, true},
		{"a new pool", pool("new", 1), 1, true},
	} {
		w.must(put(step.object))
		got := w.store.Read().Pool(step.object.GetPool().GetMetadata().GetName())
		if got.GetMetadata().GetGeneration() != step.generation || state.StartsStopped(got) != step.starts {
			t.Errorf("after %s: got %v, want generation %d and starting %t", step.what, got, step.generation, step.starts)
		}
	}
}
