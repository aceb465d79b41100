package plan

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: The plan lists a new or shorter spot.returnAfter as a loss.
func TestPlanNamesTheReturnToSpot(t *testing.T) {
	pool := func(after *durationpb.Duration, keep bool) *provisionrv1.Pool {
		return &provisionrv1.Pool{Spec: &provisionrv1.PoolSpec{
			Spot:     &provisionrv1.Spot{Fallback: true, ReturnAfter: after},
			Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{Keep: keep}}},
		}}
	}
	const line = "a machine that fell back to on-demand is replaced 2h after its launch, once there is spot capacity"
	for name, c := range map[string]struct {
		before         *durationpb.Duration
		keep, wantLoss bool
	}{
		"new":             {wantLoss: true},
		"shorter":         {before: durationpb.New(3 * time.Hour), wantLoss: true},
		"with kept disks": {before: durationpb.New(2 * time.Hour), keep: true},
	} {
		got := &provisionrv1.Change{}
		describeFleetPolicies(state.New().Read(), pool(c.before, c.keep), pool(durationpb.New(2*time.Hour), c.keep), got, time.Now())
		inLosses, inOutlook := slices.Contains(got.Losses, line), slices.Contains(got.Outlook, line)
		warned := len(got.Warnings) > 0
		if inLosses != c.wantLoss || inOutlook == c.wantLoss || warned != c.keep {
			t.Errorf("%s: got %v, want a loss %t and a warning %t", name, got, c.wantLoss, c.keep)
		}
	}
}
