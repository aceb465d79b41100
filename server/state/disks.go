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
