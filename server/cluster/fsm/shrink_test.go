package fsm

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

func removeMachine(id string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMachine{RemoveMachine: &raftlogv1.RemoveMachine{Id: id}}}
}

// TestWhoLeaves checks which slot numbers remain after a pool shrinks, and that a growing pool reuses the freed numbers.
// Safeguard: A shrinking pool loses the named machine first, then those that do not serve, then the highest numbers.
func TestWhoLeaves(t *testing.T) {
	// The pool zk starts with the machines m-1 to m-3 in the slots 1 to 3. silent makes m-1 unreachable.
	silent := toPhase("m-1", unreachable, ready)
	for name, c := range map[string]struct {
		do   []*raftlogv1.Command
		want []uint32
	}{
		"the highest":            {[]*raftlogv1.Command{scale("zk", 2)}, []uint32{1, 2}},
		"a silent one":           {[]*raftlogv1.Command{silent, scale("zk", 2)}, []uint32{2, 3}},
		"a silent one, and more": {[]*raftlogv1.Command{silent, scale("zk", 1)}, []uint32{2}},
		"by a manifest":          {[]*raftlogv1.Command{silent, put(pool("zk", 2))}, []uint32{2, 3}},
		// A turn is a permission to interrupt services, so m-1 is down on purpose and counts as serving.
		"one that has its turn":   {[]*raftlogv1.Command{newServingPool(t).beginTurn("m-1"), silent, scale("zk", 2)}, []uint32{1, 2}},
		"named":                   {[]*raftlogv1.Command{removeMachine("m-2")}, []uint32{1, 3}},
		"named beside silent one": {[]*raftlogv1.Command{silent, removeMachine("m-2")}, []uint32{1, 3}},
		"named, and it grows":     {[]*raftlogv1.Command{removeMachine("m-2"), scale("zk", 4)}, []uint32{1, 2, 3, 4}},
		"named, and it shrinks":   {[]*raftlogv1.Command{removeMachine("m-1"), scale("zk", 1)}, []uint32{2}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newServingPool(t)
			for _, command := range c.do {
				w.mustApply(command)
			}
			if got := slices.Collect(state.Numbers(w.store.Read().Pool("zk"))); !slices.Equal(got, c.want) {
				t.Errorf("%v stay, want %v", got, c.want)
			}
		})
	}
}

// With membersAtOnce: 1, a machine that is removed by name stays a member until the rollout lowers the number of members.
func TestNamedMemberLeavesInItsStep(t *testing.T) {
	w := newServingPool(t)
	ensemble := pool("zk", 3)
	ensemble.GetPool().Spec.Rollout = &provisionrv1.RolloutPolicy{MembersAtOnce: 1}
	w.mustApply(put(ensemble))
	w.mustApply(removeMachine("m-1"))
	if p := w.store.Read().Pool("zk"); !state.IsMember(p, 1) || state.Stays(p, 1) {
		t.Errorf("rollout = %v, want zk-1 still a member but marked to leave", p.GetRollout())
	}
	last := ""
	for e := range w.store.Read().Events(0) {
		last = e.GetMessage()
	}
	if last != "pool zk was scaled from 3 to 2, without zk-1" {
		t.Errorf("last event = %q, want the scaling from 3 to 2 without zk-1", last)
	}
	w.mustRefuse(errs.Conflict, removeMachine("m-1"))
	two := uint32(2)
	w.mustApply(steer(&raftlogv1.SteerRollout{Pool: "zk", Members: &two}))
	if p := w.store.Read().Pool("zk"); state.IsMember(p, 1) || !state.IsMember(p, 3) {
		t.Errorf("rollout after the step = %v, want zk-3 a member and zk-1 not", p.GetRollout())
	}
	w.terminate("m-1", ready)
	if s := w.store.Read(); s.Slot("zk-1") != nil || s.Slot("zk-3") == nil {
		t.Error("want slot zk-1 removed and slot zk-3 left")
	}
}
