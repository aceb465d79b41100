package reconcile_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/attention"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// A pool is deleted when its time to live (ttl) has passed, unless its rollouts are paused or an operator has put one of its machines
// on hold. When the pause or hold ends, the overdue pool is not deleted at once: it first gets a warning and a grace period, here one
// minute.
func TestPassedTTLGetsAGrace(t *testing.T) {
	spec := func(s *provisionrv1.PoolSpec) { s.Jobs, s.Ttl = nil, durationpb.New(4*time.Minute) }
	// pool is the pool to pause, where "" pauses all pools. The case "hold" ignores it.
	for name, pool := range map[string]string{"pause": "ci", "pause of all": "", "hold": ""} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 1, spec, func(_ context.Context, f *fleet) {
				setPauseOrHold := func(why string, until *timestamppb.Timestamp) {
					c := &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Pool: pool, Paused: &why}}}
					if name == "hold" {
						c.Kind = &raftlogv1.Command_HoldMachine{HoldMachine: &raftlogv1.HoldMachine{Id: f.Read().Slot("ci-1").GetHolder(), Until: until}}
					}
					if err := f.Do(c); err != nil {
						t.Fatal(err)
					}
				}
				setPauseOrHold("wait", timestamppb.New(time.Now().Add(time.Hour)))
				time.Sleep(5 * time.Minute)
				if got := attention.InPool(f.Read().Pool("ci"), nil, nil, time.Now()); len(got) != 1 {
					t.Errorf("got the concerns %v, want the passed ttl", got)
				}
				before := f.events("PoolExpiring")
				// End the pause or hold.
				setPauseOrHold("", nil)
				if took := f.Until("the pool is gone", f.Empty("ci")); took.Truncate(time.Minute) != time.Minute || f.events("PoolExpiring") != before+1 {
					t.Errorf("gone after %s and %d warnings, want a minute and one", took, f.events("PoolExpiring")-before)
				}
			})
		})
	}
}
