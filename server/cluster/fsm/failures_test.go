package fsm

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func TestRepeatedFailureIsOneEvent(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("web", 1)))
	w.addReadyMachine("m-1", "web", 1)
	reportFailure := func(generation uint64) {
		f := &provisionrv1.Failure{Subject: "service/nginx.service", Cause: "unknown directive", Generation: generation}
		w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{
			Id: "m-1", Events: []*provisionrv1.Event{{Reason: "ResourceFailed", Failure: f}},
		}}})
	}
	reportFailure(1)
	earlier := w.store.Read()
	reportFailure(1)
	reportFailure(1)
	reportFailure(2)
	var counts []uint32
	for _, e := range slices.Concat(slices.Collect(earlier.Events(0)), slices.Collect(w.store.Read().Events(0))) {
		if e.GetReason() == "ResourceFailed" {
			counts = append(counts, e.GetCount())
		}
	}
	// The earlier snapshot is unaffected. The latest has one event for the three failures of generation 1, and one for generation 2. An
	// event that was not repeated has a count of 0.
	if want := []uint32{0, 3, 0}; !slices.Equal(counts, want) {
		t.Errorf("got counts %v in an earlier snapshot and the last one, want %v", counts, want)
	}
}
