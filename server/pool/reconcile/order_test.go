package reconcile_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// web-1 leads the application when a change begins, so web-2 goes first. web-3 then takes the lead, and must go last.
func TestTheLeaderOfTheMomentGoesLast(t *testing.T) {
	for name, change := range map[string]specChange{
		"restarts":     withFiles(1),
		"replacements": withTypes("s1.large"),
		"replacements with an extra machine": func(s *provisionrv1.PoolSpec) {
			withTypes("s1.large")(s)
			s.Safety.MaxSurge = new(uint32(1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				ordered := func(s *provisionrv1.PoolSpec) {
					s.Rollout = &provisionrv1.RolloutPolicy{Last: []string{"leads"}, HealthyFor: durationpb.New(time.Second)}
				}
				w.Restart = 2 * time.Second
				w.Start(ctx, nil)
				w.Pool("web", 3, ordered)
				w.Until("three machines are ready", w.PoolReady("web", 3))
				var ids, order []string
				for _, slot := range []string{"web-1", "web-2", "web-3"} {
					ids = append(ids, w.Read().Slot(slot).GetHolder())
				}
				w.Lead(ids[0])
				w.Pool("web", 3, ordered, change)
				w.Until("each machine has been interrupted", func(s *state.Snapshot) bool {
					for _, id := range ids {
						m := s.Machine(id)
						replaced := m.GetStatus().GetPhase() >= provisionrv1.Phase_PHASE_DRAINING
						if slot := m.GetSpec().GetSlot(); m != nil && (replaced || w.Interrupted(id)) && !slices.Contains(order, slot) {
							order = append(order, slot)
							w.Lead(ids[2])
						}
					}
					return len(order) == 3
				})
				if want := []string{"web-2", "web-1", "web-3"}; !slices.Equal(order, want) {
					t.Errorf("the order was %v, want %v", order, want)
				}
			})
		})
	}
}

// The requests arrive one by one, that for the leader first.
func TestRebootOfAPoolTakesTheLeaderLast(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 2, func(s *provisionrv1.PoolSpec) { s.Rollout = &provisionrv1.RolloutPolicy{Last: []string{"leads"}} })
		w.Until("the pool is ready", w.PoolReady("web", 2))
		leader, follower := w.Read().Slot("web-1").GetHolder(), w.Read().Slot("web-2").GetHolder()
		w.Lead(leader)
		for _, id := range []string{leader, follower} {
			request := &raftlogv1.RequestReboot{Id: id, BootId: w.Read().Machine(id).GetStatus().GetAgent().GetBootId(), Reason: "a kernel"}
			if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_RequestReboot{RequestReboot: request}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second) // Virtual time.
		}
		w.Until("the leader has its turn", func(s *state.Snapshot) bool { return s.Machine(leader).GetStatus().GetTurn() != nil })
		if w.Read().Machine(follower).GetStatus().GetLastReboot() == nil {
			t.Errorf("the leader went first:\n%s", w.Describe())
		}
	})
}
