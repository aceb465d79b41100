package state

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// KeptDisks returns the numbers in hardware.disks, from 1, of the disks that are kept.
func KeptDisks(h *provisionrv1.Hardware) (numbers []uint32) {
	for n, d := range h.GetDisks() {
		if d.GetKeep() {
			numbers = append(numbers, uint32(n+1))
		}
	}
	return numbers
}

// MountsOtherDisks reports whether a pool wants a file system on a disk that a machine lacks, or on another than the kept one that has it.
func (s *Snapshot) MountsOtherDisks(p *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	if len(p.GetSpec().GetFilesystems()) == 0 || s.FeatureLevel() < LevelMounts {
		return false
	}
	made := m.GetSpec().GetHardware()
	proven := s.Revision(m.GetSpec().GetPool(), m.GetStatus().GetProvenGeneration()).GetSpec()
	for _, f := range p.GetSpec().GetFilesystems() {
		lacks := int(f.GetDisk()) > len(made.GetDisks()) && int(f.GetDisk()) <= len(p.GetSpec().GetHardware().GetDisks())
		onAnother := func(was *provisionrv1.Filesystem) bool {
			return was.GetPath() == f.GetPath() && was.GetDisk() != f.GetDisk() && slices.Contains(KeptDisks(made), was.GetDisk())
		}
		if lacks || f.GetDisk() != 0 && slices.ContainsFunc(proven.GetFilesystems(), onAnother) {
			return true
		}
	}
	return false
}

// SizeOf returns the GiB that a machine's data disk is made with, by its position from 1, or 0 if it has none there.
func SizeOf(m *provisionrv1.MachineSpec, number uint32) uint32 {
	if disks := m.GetHardware().GetDisks(); number > 0 && int(number) <= len(disks) {
		return disks[number-1].GetSizeGib()
	}
	return 0
}

// DiskGib returns the size on record of a machine's disk, by its position from 1. A kept disk may be larger if it was enlarged by hand,
// or inherited below [LevelLosses].
func DiskGib(m *provisionrv1.Machine, number uint32) uint32 {
	launched := &provisionrv1.MachineSpec{Hardware: m.GetStatus().GetLaunch().GetHardware()}
	gib := max(SizeOf(m.GetSpec(), number), SizeOf(launched, number))
	if grown := m.GetStatus().GetGrownDisks(); number > 0 && int(number) <= len(grown) {
		return max(gib, grown[number-1])
	}
	return gib
}

// GrownDisks returns the sizes that a machine's agent must make usable, as in MachineStatus.grown_disks. They are no more than the pool
// asks for, so that an undo frees a machine that cannot use the space.
func GrownDisks(p *provisionrv1.Pool, m *provisionrv1.Machine) (sizes []uint32) {
	made, wanted, grown := m.GetSpec().GetHardware().GetDisks(), p.GetSpec().GetHardware().GetDisks(), m.GetStatus().GetGrownDisks()
	for i := range min(len(made), len(wanted), len(grown)) {
		if gib := min(grown[i], wanted[i].GetSizeGib()); gib > made[i].GetSizeGib() {
			sizes = append(append(sizes, make([]uint32, i-len(sizes))...), gib)
		}
	}
	return sizes
}
