package fsm

import (
	"bytes"
	"testing"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// carry returns the command that carries proofs over a resize. A generation (a version of the pool's spec) is proven on a machine once
// the machine is verified to match it. A resize does not change existing machines, so all that have proven the generation from, or a
// later one, count as having proven the generation to, except the named machines.
func carry(from, to uint64, except ...string) *raftlogv1.Command {
	c := recordProven("zk", to)
	c.GetRecordProven().ResizedFrom, c.GetRecordProven().Except = from, except
	return c
}

// A carry must have the same effect as naming each machine. The pool starts at generation 1 with the machines m-1 to m-3, and each
// scale adds a generation. In each step, the cluster single gets the first command, and the other two get the second. One of those is
// also saved and restored. All three states must be identical.
func TestCarryGivesTheStateThatSingleRecordsGive(t *testing.T) {
	single, carried, restored := newServingPool(t), newServingPool(t), newServingPool(t)
	for i, step := range [][2]*raftlogv1.Command{
		{scale("zk", 4), scale("zk", 4)},
		{recordProven("zk", 2, "m-1", "m-2"), carry(1, 2, "m-3")},
		{scale("zk", 5), scale("zk", 5)},
		{recordProven("zk", 3, "m-1"), carry(2, 3, "m-2")},
		{toPhase("m-1", degraded, ready), toPhase("m-1", degraded, ready)},
		{scale("zk", 6), scale("zk", 6)},
		{recordProven("zk", 4, "m-2"), carry(2, 4)},
	} {
		single.mustApply(step[0])
		carried.mustApply(step[1])
		restored.mustApply(step[1])
		if err := restored.store.Restore(bytes.NewReader(restored.snapshot())); err != nil {
			t.Fatal(err)
		}
		if want := single.snapshot(); !bytes.Equal(carried.snapshot(), want) || !bytes.Equal(restored.snapshot(), want) {
			t.Fatalf("the states differ after step %d", i)
		}
	}
}

// A carry is ignored if more than the size has changed (here, the time zone), or if the pool is already at a later generation.
func TestCarryProvesNoOtherChange(t *testing.T) {
	atOnce := &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Pool: "zk", AtOnce: true}}}
	for name, commands := range map[string][]*raftlogv1.Command{
		"a change on trial":       {putTimezone("Europe/Berlin", 4), carry(1, 2)},
		"a resize after a change": {putTimezone("Europe/Berlin", 3), atOnce, scale("zk", 4), carry(1, 3)},
		"a later resize":          {scale("zk", 4), scale("zk", 5), carry(1, 2)},
	} {
		w := newServingPool(t)
		for _, c := range commands {
			w.mustApply(c)
		}
		if got := w.store.Read().Machine("m-1").GetStatus().GetProvenGeneration(); got != 1 {
			t.Errorf("with %s, generation %d is proven, want 1", name, got)
		}
	}
}
