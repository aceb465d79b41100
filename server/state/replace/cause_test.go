package replace

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Each case compares a pool's spec with the spec of an existing machine, and expects the reason to replace the machine, or "" for none.
func TestWhatNeedsANewMachine(t *testing.T) {
	for name, test := range map[string]struct {
		pool    *provisionrv1.PoolSpec
		machine *provisionrv1.MachineSpec
		want    string
	}{
		"same": {&provisionrv1.PoolSpec{}, &provisionrv1.MachineSpec{}, ""},
		"empty equals unset": {&provisionrv1.PoolSpec{Hardware: &provisionrv1.Hardware{}, Image: &provisionrv1.Image{}},
			&provisionrv1.MachineSpec{Placement: &provisionrv1.Placement{}}, ""},
		"amd64 is the default": {&provisionrv1.PoolSpec{Hardware: &provisionrv1.Hardware{Architecture: "amd64"}}, &provisionrv1.MachineSpec{}, ""},
		"arm64": {&provisionrv1.PoolSpec{Hardware: &provisionrv1.Hardware{Architecture: "arm64"}},
			&provisionrv1.MachineSpec{}, "the pool has other hardware"},
		"types": {&provisionrv1.PoolSpec{Hardware: &provisionrv1.Hardware{Types: []string{"a"}}},
			&provisionrv1.MachineSpec{Hardware: &provisionrv1.Hardware{Types: []string{"b"}}}, "the pool has other hardware"},
		"disks": {&provisionrv1.PoolSpec{Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1}}}},
			&provisionrv1.MachineSpec{}, "the pool has other hardware"},
		"disk is kept now": {&provisionrv1.PoolSpec{Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}}},
			&provisionrv1.MachineSpec{Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1}}}}, ""},
		"image": {&provisionrv1.PoolSpec{Image: &provisionrv1.Image{Id: "x"}}, &provisionrv1.MachineSpec{}, "the pool has another image"},
		"placement": {&provisionrv1.PoolSpec{},
			&provisionrv1.MachineSpec{Placement: &provisionrv1.Placement{Ipv6: true}}, "the pool has another placement"},
		"spot asked for": {&provisionrv1.PoolSpec{Spot: &provisionrv1.Spot{}}, &provisionrv1.MachineSpec{}, "the pool's spot settings have changed"},
		"spot with fallback": {&provisionrv1.PoolSpec{Spot: &provisionrv1.Spot{Fallback: true}},
			&provisionrv1.MachineSpec{Spot: &provisionrv1.Spot{}}, "the pool's spot settings have changed"},
		"operating system": {&provisionrv1.PoolSpec{Os: &provisionrv1.OperatingSystem{Release: "13"}},
			&provisionrv1.MachineSpec{}, "the pool has another operating system"},
	} {
		t.Run(name, func(t *testing.T) {
			test.machine.Provider = state.DefaultProvider
			pool := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Generation: 2}, Spec: test.pool}
			old := &provisionrv1.Machine{Spec: test.machine, Status: &provisionrv1.MachineStatus{ProvenGeneration: 1}}
			if got := Decide(state.New().Read(), Slot{Pool: pool, Old: old}).Why; got != test.want {
				t.Errorf("Why = %q, want %q", got, test.want)
			}
		})
	}
}
