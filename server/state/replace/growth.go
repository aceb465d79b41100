package replace

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Growth is a kept disk that is to be enlarged in place.
type Growth struct {
	// Disk is its position in hardware.disks, from 1, and Gib its new size.
	Disk, Gib uint32
}

// resized returns the kept disks (disks that outlive their machine) whose size has changed in the pool's spec without requiring a new
// machine. That is the case if the size was raised and the provider can enlarge disks in place, or if it was lowered, because a
// replacement would get the same disk.
func (d *decision) resized() (all []Growth) {
	m := d.Old
	made := m.GetSpec().GetHardware().GetDisks()
	wanted := d.Pool.GetSpec().GetHardware().GetDisks()
	launch := m.GetStatus().GetLaunch()
	for i, disk := range made[:min(len(made), len(wanted))] {
		number, gib := uint32(i+1), wanted[i].GetSizeGib()
		switch {
		// The disk is not kept, or its size is unchanged.
		case !disk.GetKeep(), gib == disk.GetSizeGib():
		case launch != nil && !slices.Contains(launch.GetKeptDisks(), number): // It does not belong to the slot yet.
		case gib < disk.GetSizeGib(), spec.Traits(d.s.Provider(m.GetSpec().GetProvider())).GetGrowsDisks():
			all = append(all, Growth{number, gib})
		}
	}
	return all
}

// resizedHardware returns the machine's hardware with the pool's sizes for its resized disks, so that they are not seen as a mismatch.
// A disk is enlarged in place, and replacing the machine would not shrink it.
func (d *decision) resizedHardware() *provisionrv1.Hardware {
	hardware, all := d.Old.GetSpec().GetHardware(), d.resized()
	if len(all) > 0 {
		hardware = proto.CloneOf(hardware)
	}
	for _, g := range all {
		hardware.Disks[g.Disk-1].SizeGib = g.Gib
	}
	return hardware
}

// growths returns the disks that the provider has yet to enlarge.
func (d *decision) growths() []Growth {
	return slices.DeleteFunc(d.resized(), func(g Growth) bool { return g.Gib <= state.DiskGib(d.Old, g.Disk) })
}
