package replace

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// RealGib returns the size of one of a slot's current kept disks, which exceeds the manifest's after sizeGib was lowered. old is the slot's
// machine, or nil. listed is what the disk's provider lists; it is nil if the provider does not answer, and then the records decide.
func (r Decision) RealGib(s *state.Snapshot, old *provisionrv1.Machine, number uint32, listed []*provisionrv1.KeptDisk) uint32 {
	gib, data := state.DiskGib(old, number), Data(s, r.To.GetSlot())
	if data.GetProvider() != r.From {
		return gib
	}
	for _, d := range listed {
		if d.GetSlot() == data.GetSlot() && d.GetSet() == data.GetSet() && d.GetNumber() == number {
			gib = max(gib, d.GetSizeGib())
		}
	}
	return max(gib, numbered(data.GetDisks(), number).GetSizeGib())
}

// CopyGib returns the size of the disk onto which a disk of realGib is copied. The copy is smaller than the original only if the change
// that moves the old machine also lowers sizeGib, which is how a person asks for a smaller disk.
func (r Decision) CopyGib(s *state.Snapshot, old *provisionrv1.Machine, disk Disk, realGib uint32) uint32 {
	wanted := state.SizeOf(r.To, disk.Onto)
	proven := s.PoolAt(s.Pool(r.To.GetPool()), old.GetStatus().GetProvenGeneration())
	predatesMove := state.Served(old) && state.Destination(proven, old) == r.From
	lowered := wanted < state.SizeOf(&provisionrv1.MachineSpec{Hardware: proven.GetSpec().GetHardware()}, disk.Number)
	if predatesMove && lowered || s.FeatureLevel() < state.LevelLosses {
		return wanted
	}
	return max(wanted, realGib)
}
