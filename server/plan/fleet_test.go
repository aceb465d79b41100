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
	// With spot.returnAfter, a machine that had to be launched on demand is later replaced by a spot machine. Every case sets it to 2h.
	// Only a new or shorter time causes additional replacements; an unchanged one is listed as information, in Outlook. Machines with
	// kept (persistent) disks are exempt, which the plan warns of.
	pool := func(returnAfter *durationpb.Duration, keptDisk bool) *provisionrv1.Pool {
		return &provisionrv1.Pool{Spec: &provisionrv1.PoolSpec{
			Spot:     &provisionrv1.Spot{Fallback: true, ReturnAfter: returnAfter},
			Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{Keep: keptDisk}}},
		}}
	}
	const line = "a machine that fell back to on-demand is replaced 2h after its launch, once there is spot capacity"
	for name, c := range map[string]struct {
		oldReturnAfter     *durationpb.Duration
		keptDisk, wantLoss bool
	}{
		"new":             {wantLoss: true},
		"shorter":         {oldReturnAfter: durationpb.New(3 * time.Hour), wantLoss: true},
		"with kept disks": {oldReturnAfter: durationpb.New(2 * time.Hour), keptDisk: true},
	} {
		got := &provisionrv1.Change{}
		describeFleetPolicies(state.New().Read(), pool(c.oldReturnAfter, c.keptDisk), pool(durationpb.New(2*time.Hour), c.keptDisk), got, time.Now())
		inLosses, inOutlook := slices.Contains(got.Losses, line), slices.Contains(got.Outlook, line)
		warned := len(got.Warnings) > 0
		if inLosses != c.wantLoss || inOutlook == c.wantLoss || warned != c.keptDisk {
			t.Errorf("%s: got %v, want a loss %t and a warning %t", name, got, c.wantLoss, c.keptDisk)
		}
	}
}
