package replace

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// RealGib returns the actual size in GiB of a slot's kept (persistent) disk, given its 1-based position. Disks do not shrink, so a disk
// of 100 GiB keeps that size after the manifest's sizeGib is lowered to 50.
//
// old is the slot's machine, or nil. listed is the provider's list of disks. It is nil if the provider did not respond, and then only
// the stored sizes are used.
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
	return max(gib, mountByNumber(data.GetDisks(), number).GetSizeGib())
}

// CopyGib returns the size of the new disk onto which a disk of realGib is copied when its machine moves to another provider. The copy
// is smaller than the original only if the same change of the pool also lowers sizeGib, which is how a user asks for a smaller disk.
func (r Decision) CopyGib(s *state.Snapshot, old *provisionrv1.Machine, disk Disk, realGib uint32) uint32 {
	wanted := state.SizeOf(r.To, disk.Onto)
	proven := s.PoolAt(s.Pool(r.To.GetPool()), old.GetStatus().GetProvenGeneration())
	predatesMove := state.Served(old) && state.Destination(proven, old) == r.From
	lowered := wanted < state.SizeOf(&provisionrv1.MachineSpec{Hardware: proven.GetSpec().GetHardware()}, disk.Number)
	shrinkRequested := predatesMove && lowered
	if shrinkRequested {
		return wanted
	}
	return max(wanted, realGib)
}
