package reconcile_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/attention"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// holdFirst holds ci-1 for a minute, with a hold that stays, and returns its ID.
func holdFirst(t *testing.T, f *fleet) string {
	hold := &raftlogv1.HoldMachine{Id: f.Read().Slot("ci-1").GetHolder(), Until: timestamppb.New(time.Now().Add(time.Minute)), Stays: true}
	if err := f.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_HoldMachine{HoldMachine: hold}}); err != nil {
		t.Fatal(err)
	}
	return hold.Id
}

// Safeguard: A hold whose time is up stays, and asks for a person.
func TestOverdueHoldStays(t *testing.T) {
	inFleet(t, 1, func(s *provisionrv1.PoolSpec) { s.Jobs = nil }, func(_ context.Context, f *fleet) {
		id := holdFirst(t, f)
		time.Sleep(time.Hour)
		concerns := attention.InPool(f.Read().Pool("ci"), nil, []*provisionrv1.Machine{f.Read().Machine(id)}, time.Now())
		if len(concerns) != 1 || !strings.Contains(concerns[0].Detail, "provisionr machine release ci-1") {
			t.Errorf("got the concerns %v, want the overdue hold", concerns)
		}
	})
}

// The leader may have decided that the pool expires just before the hold began.
func TestStateMachineKeepsAnExpiredPoolThatIsHeld(t *testing.T) {
	inFleet(t, 1, func(s *provisionrv1.PoolSpec) { s.Jobs, s.Ttl = nil, durationpb.New(4*time.Minute) }, func(_ context.Context, f *fleet) {
		holdFirst(t, f)
		time.Sleep(5 * time.Minute)
		if f.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ExpirePool{ExpirePool: &raftlogv1.ExpirePool{Pool: "ci"}}}) == nil {
			t.Error("the pool has expired")
		}
	})
}
