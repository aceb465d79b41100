package state

import (
	"cmp"
	"slices"

	"github.com/provisionr/provisionr/internal/machine/implied"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// KeptDisks returns the 1-based positions in hardware.disks of the kept disks, which outlive their machine.
func KeptDisks(h *provisionrv1.Hardware) (numbers []uint32) {
	for n, d := range h.GetDisks() {
		if d.GetKeep() {
			numbers = append(numbers, uint32(n+1))
		}
	}
	return numbers
}

// MountsOtherDisks reports whether a pool's spec mounts a file system from a disk other than those that the machine has for it. Either
// the file system is on a disk that the pool's hardware declares but the machine lacks, or the spec moves the file system from one of
// the machine's kept disks to another disk.
func (s *Snapshot) MountsOtherDisks(p *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	if len(p.GetSpec().GetFilesystems()) == 0 || s.Replays(replay.DiskContentsUnknown) {
		return false
	}
	hardware := m.GetSpec().GetHardware()
	proven := s.Revision(m.GetSpec().GetPool(), m.GetStatus().GetProvenGeneration()).GetSpec()
	for _, f := range p.GetSpec().GetFilesystems() {
		lacksDisk := int(f.GetDisk()) > len(hardware.GetDisks()) && int(f.GetDisk()) <= len(p.GetSpec().GetHardware().GetDisks())
		wasOnOtherKeptDisk := func(was *provisionrv1.Filesystem) bool {
			return was.GetPath() == f.GetPath() && was.GetDisk() != f.GetDisk() && slices.Contains(KeptDisks(hardware), was.GetDisk())
		}
		// Disk 0 means that the file system names a device instead of one of hardware.disks.
		movesOffKeptDisk := f.GetDisk() != 0 && slices.ContainsFunc(proven.GetFilesystems(), wasOnOtherKeptDisk)
		if recorded := s.RecordedDisk(m, f); recorded != 0 {
			movesOffKeptDisk = recorded != f.GetDisk()
		}
		if lacksDisk || movesOffKeptDisk {
			return true
		}
	}
	return false
}

// SameSet reports whether two records describe the same set of kept disks.
func SameSet(a, b *raftlogv1.DiskHome) bool {
	return a.GetProvider() == b.GetProvider() && a.GetSet() == b.GetSet()
}

// LabelOf returns the label that agents give a file system, and look for.
func LabelOf(f *provisionrv1.Filesystem) string {
	return cmp.Or(f.GetLabel(), implied.Label(f.GetPath()))
}

// RecordedDisk returns the position of the kept disk on which a serving machine has a file system according to its slot's record, or 0
// if the record does not say. The record outranks the spec that the machine has proven, because agents find a file system by its label
// wherever it is. The two disagree if the spec comes from a restored snapshot, and the disks were reordered after that was taken.
func (s *Snapshot) RecordedDisk(m *provisionrv1.Machine, f *provisionrv1.Filesystem) (number uint32) {
	home := s.DiskHome(m.GetSpec().GetSlot())
	describesMachine := Served(m) && !home.GetReleased() && SameSet(home, DisksOf(m))
	if !describesMachine || f.GetDisk() == 0 || s.Replays(replay.DiskRecordsAreSparse) {
		return 0
	}
	for _, disk := range home.GetDisks() {
		hasIt := !disk.GetLeft() && disk.GetLabel() == LabelOf(f) && slices.Contains(KeptDisks(m.GetSpec().GetHardware()), disk.GetNumber())
		if hasIt && number != f.GetDisk() { // If two disks have the label, the spec decides.
			number = disk.GetNumber()
		}
	}
	return number
}

// SizeOf returns the size in GiB that a machine's spec gives the data disk at a 1-based position, or 0 if there is no such disk.
func SizeOf(m *provisionrv1.MachineSpec, number uint32) uint32 {
	if disks := m.GetHardware().GetDisks(); number > 0 && int(number) <= len(disks) {
		return disks[number-1].GetSizeGib()
	}
	return 0
}

// DiskGib returns the recorded size in GiB of a machine's disk at a 1-based position. That is the largest of three records: the size in
// the machine's spec ([SizeOf]), the size at launch, and the size after enlargement (MachineStatus.grown_disks). A kept disk may really
// be larger, if it was enlarged by hand or was inherited from an earlier machine under
// [replay.DiskRecordsAreSparse].
func DiskGib(m *provisionrv1.Machine, number uint32) uint32 {
	launched := &provisionrv1.MachineSpec{Hardware: m.GetStatus().GetLaunch().GetHardware()}
	gib := max(SizeOf(m.GetSpec(), number), SizeOf(launched, number))
	if grown := m.GetStatus().GetGrownDisks(); number > 0 && int(number) <= len(grown) {
		return max(gib, grown[number-1])
	}
	return gib
}

// GrownDisks returns the size in GiB that the agent must make usable on each enlarged disk, by position as in
// MachineStatus.grown_disks. Other disks have 0 or are omitted at the end. Sizes are capped at the pool's spec, so that undoing the
// enlargement unblocks a machine that cannot use the space.
func GrownDisks(p *provisionrv1.Pool, m *provisionrv1.Machine) (sizes []uint32) {
	original := m.GetSpec().GetHardware().GetDisks()
	wanted := p.GetSpec().GetHardware().GetDisks()
	grown := m.GetStatus().GetGrownDisks()
	for i := range min(len(original), len(wanted), len(grown)) {
		if gib := min(grown[i], wanted[i].GetSizeGib()); gib > original[i].GetSizeGib() {
			sizes = append(sizes, make([]uint32, i-len(sizes))...)
			sizes = append(sizes, gib)
		}
	}
	return sizes
}
