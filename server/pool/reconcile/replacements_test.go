package reconcile_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// surgeTo applies the pool web with the given size and number of CPUs. Changing the CPUs replaces every machine, and maxSurge 1 makes
// each new machine start beside the old one before it takes over (the event SlotHandedOver). surgeTo returns the condition that the
// rollout is done.
func (w *world) surgeTo(size, cpus uint32) func(*state.Snapshot) bool {
	w.Pool("web", size, func(s *provisionrv1.PoolSpec) {
		s.Hardware, s.Safety.MaxSurge = &provisionrv1.Hardware{Cpus: cpus}, new(uint32(1))
		s.Rollout = &provisionrv1.RolloutPolicy{Waves: []string{"100%"}, Deadline: durationpb.New(time.Minute)}
	})
	return func(s *state.Snapshot) bool {
		return s.Revision("web", s.Pool("web").GetMetadata().GetGeneration()).GetProven()
	}
}

// Safeguard: A pause or halt also stops the replacements that maxSurge launches ahead.
func TestStoppedRolloutPostponesReplacements(t *testing.T) {
	for name, stop := range map[string]*raftlogv1.SteerRollout{
		"paused":  {Pool: "web", Paused: new("by a user")},
		"aborted": {Pool: "web", Halted: new("by a user")},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				steer := func(c *raftlogv1.SteerRollout) {
					if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: c}}); err != nil {
						t.Fatal(err)
					}
				}
				w.Start(ctx, nil)
				w.Until("the pool is ready", w.surgeTo(3, 1))
				done := w.surgeTo(3, 2)
				w.Until("one machine is replaced", func(*state.Snapshot) bool { return w.events("SlotHandedOver") == 1 })
				steer(stop)
				time.Sleep(5 * time.Minute)
				if n := w.events("SlotHandedOver"); n != 1 {
					t.Errorf("%d machines were replaced, want 1", n)
				}
				halts := w.events("RolloutHalted")
				steer(&raftlogv1.SteerRollout{Pool: "web", Paused: new(""), Halted: new("")})
				w.Until("the rollout is done", done)
				if w.events("RolloutHalted") != halts {
					t.Error("the wait counted against the deadline")
				}
			})
		})
	}
}

// Time spent waiting for maxSurge is not counted towards rollout.deadline, so a healthy rollout may take longer than that.
func TestOnlyAFailingReplacementHaltsARollout(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Until("the pool is ready", w.surgeTo(5, 1))
		if took := w.Until("the rollout is done", w.surgeTo(5, 2)); took < time.Minute || w.events("RolloutHalted") > 0 {
			t.Errorf("a healthy rollout of %s halted %d times", took, w.events("RolloutHalted"))
		}
	})
}
