package fsm

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// recordProven returns the command that records that machines were verified to match a generation (a version of the pool's spec).
func recordProven(pool string, generation uint64, machines ...string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_RecordProven{RecordProven: &raftlogv1.RecordProven{
		Pool: pool, Generation: generation, Machines: machines, Reason: "proven",
	}}}
}

// The batch command RecordProven must give the same state as a SetPhase for m-1 alone. It keeps m-1's warning, and skips machines that
// are unknown, degraded or in another pool.
func TestRecordProvenDoesWhatSetPhaseDoes(t *testing.T) {
	readyWithWarning := func() *raftlogv1.Command {
		c := toPhase("m-1", ready, ready)
		c.GetSetPhase().Warnings = []*provisionrv1.Failure{{Kind: provisionrv1.FailureKind_FAILURE_KIND_DISK, Subject: "disk/root"}}
		return c
	}
	single, together := newCluster(t), newCluster(t)
	for _, w := range []*fixture{single, together} {
		w.mustApply(put(pool("zk", 2), pool("other", 1)))
		w.addReadyMachine("m-1", "zk", 1)
		w.addReadyMachine("m-2", "zk", 2)
		w.addReadyMachine("m-3", "other", 1)
		w.mustApply(readyWithWarning())
		w.mustApply(toPhase("m-2", degraded, ready))
	}
	c := readyWithWarning()
	c.GetSetPhase().ProvenGeneration, c.GetSetPhase().Reason = 1, "proven"
	single.mustApply(c)
	together.mustApply(recordProven("zk", 1, "m-unknown", "m-2", "m-3", "m-1"))

	if !together.store.Read().Slot("zk-1").GetServed() {
		t.Error("the slot has not served")
	}
	if string(together.snapshot()) != string(single.snapshot()) {
		t.Errorf("the states differ; m-1 (-want +got):\n%s",
			cmp.Diff(single.store.Read().Machine("m-1"), together.store.Read().Machine("m-1"), protocmp.Transform()))
	}
}

func TestRecordProvenIsBounded(t *testing.T) {
	w := newServingPool(t)
	w.mustRefuse(errs.Invalid, recordProven("zk", 1, make([]string, state.MaxProvenTogether+1)...))
	w.mustRefuse(errs.Invalid, recordProven("zk", 0, "m-1")) // Generations start at 1.
}
