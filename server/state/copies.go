package state

import (
	"fmt"
	"iter"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

const (
	// MaxDiskHomes bounds the slots whose kept disks are on record. When it is reached, further slots with kept disks wait.
	MaxDiskHomes = 100_000
	// setsPerIncarnation keeps the sets that are begun after a restore apart from those that the snapshot does not know of.
	setsPerIncarnation = 1000
)

// SkipsCopy reports whether a pool's machines start with empty disks at another provider.
func SkipsCopy(p *provisionrv1.Pool) bool { return p.GetSpec().GetRollout().GetMoveData() == "drain" }

// Copies reports whether the data on one machine's kept disks must be copied to the slot's next machine.
func (s *Snapshot) Copies(from, to *provisionrv1.MachineSpec) bool {
	return leavesDisks(from, to) && !SkipsCopy(s.Pool(from.GetPool()))
}

// CopiedPaths returns, sorted, the mount points of the disks that a pool keeps and that earlier hardware kept too. bare is one of these
// disks without a file system, or 0.
func CopiedPaths(before *provisionrv1.Hardware, spec *provisionrv1.PoolSpec) (paths []string, bare uint32) {
	for _, n := range KeptDisks(spec.GetHardware()) {
		i := slices.IndexFunc(spec.GetFilesystems(), func(f *provisionrv1.Filesystem) bool { return f.GetDisk() == n })
		switch {
		case !slices.Contains(KeptDisks(before), n):
		case i < 0:
			bare = n
		default:
			paths = append(paths, spec.GetFilesystems()[i].GetPath())
		}
	}
	slices.Sort(paths)
	return paths, bare
}

// FinalPass identifies the final pass of the copy from a holder. It is 0 while the holder may run its services.
func FinalPass(holder *provisionrv1.Machine) int64 {
	if since := holder.GetStatus().GetStandby(); since != nil {
		return since.AsTime().UnixNano()
	}
	return 0
}

// CopyProgress returns what an heir has reported of the pass that is due, or nil.
func CopyProgress(holder, heir *provisionrv1.Machine) *provisionrv1.CopyProgress {
	if c := heir.GetStatus().GetAgent().GetCopy(); c.GetFinal() == FinalPass(holder) {
		return c
	}
	return nil
}

// DiskHome returns the record of a slot's kept disks, or nil. It is written when they lose their machine, or when an heir takes over.
func (s *Snapshot) DiskHome(slot string) *raftlogv1.DiskHome {
	return get[*raftlogv1.DiskHome](s, TableDiskHomes, key(slot))
}

// DiskHomes yields all records of kept disks.
func (s *Snapshot) DiskHomes() iter.Seq[*raftlogv1.DiskHome] {
	return scan[*raftlogv1.DiskHome](s, TableDiskHomes, idIndex, nil)
}

// DiskHomesFull reports whether [MaxDiskHomes] is reached.
func (s *Snapshot) DiskHomesFull() bool { return s.tree(TableDiskHomes, idIndex).Len() >= MaxDiskHomes }

// DisksOf returns the kept disks that a machine was launched with, or nil.
func DisksOf(m *provisionrv1.Machine) *raftlogv1.DiskHome {
	launch := m.GetStatus().GetLaunch()
	if len(launch.GetKeptDisks()) == 0 {
		return nil
	}
	return &raftlogv1.DiskHome{Slot: m.GetSpec().GetSlot(), Provider: m.GetSpec().GetProvider(), Set: launch.GetDiskSet()}
}

// CurrentDisks returns the kept disks that hold a slot's current data, or nil if none are known.
func (s *Snapshot) CurrentDisks(slot string) *raftlogv1.DiskHome {
	if holder := s.Machine(s.Slot(slot).GetHolder()); Served(holder) && DisksOf(holder) != nil {
		return DisksOf(holder)
	}
	return s.DiskHome(slot)
}

// MovedFrom returns the machine that last served a machine's slot, if its data was copied from there and has not served since.
func (s *Snapshot) MovedFrom(m *provisionrv1.Machine) (last *provisionrv1.Machine) {
	if s.Slot(m.GetSpec().GetSlot()).GetDisksWith().GetProvider() != m.GetSpec().GetProvider() {
		return nil
	}
	for other := range s.MachinesAt(m.GetSpec().GetPool(), m.GetSpec().GetIndex()) {
		if Served(other) && (last == nil || other.GetMetadata().GetCreated().AsTime().After(last.GetMetadata().GetCreated().AsTime())) {
			last = other
		}
	}
	if DisksOf(last) == nil || last.GetStatus().GetLost() || !s.Copies(last.GetSpec(), m.GetSpec()) || s.Provider(last.GetSpec().GetProvider()) == nil {
		return nil
	}
	return last
}

// DiskSet returns the set of kept disks that a machine is launched with. At another provider that is a later one than the current, so no
// disk that ever held the slot's data is overwritten or mistaken for it. Copies go to odd sets and empty starts to even ones: an
// abandoned copy is resumed by the next, and never served.
func (s *Snapshot) DiskSet(m *provisionrv1.Machine) uint32 {
	current := s.CurrentDisks(m.GetSpec().GetSlot())
	if len(KeptDisks(m.GetSpec().GetHardware())) == 0 {
		return 0
	}
	if (current == nil || current.GetProvider() == m.GetSpec().GetProvider()) && !s.receives(m) {
		return current.GetSet()
	}
	next := max(current.GetSet(), uint32(max(s.Cluster().GetIncarnation(), 1)-1)*setsPerIncarnation) + 1
	if odd := next%2 == 1; odd != s.receives(m) {
		next++
	}
	return next
}

// receives reports whether a machine is an heir that gets its data by a copy.
func (s *Snapshot) receives(m *provisionrv1.Machine) bool {
	slot := s.Slot(m.GetSpec().GetSlot())
	return slot.GetHeir() == m.GetMetadata().GetName() && s.Copies(s.Machine(slot.GetHolder()).GetSpec(), m.GetSpec())
}

// DataElsewhere returns why a machine must not be launched: it would get empty disks instead of its slot's data. Otherwise it returns "".
func (s *Snapshot) DataElsewhere(m *provisionrv1.Machine) string {
	slot := m.GetSpec().GetSlot()
	switch current := s.CurrentDisks(slot); {
	case len(KeptDisks(m.GetSpec().GetHardware())) == 0:
	case current == nil && s.DiskHomesFull():
		return fmt.Sprintf("%d slots have kept disks, which is the limit: delete unused ones with `provisionr delete disk`", MaxDiskHomes)
	case current == nil, current.GetReleased(), current.GetProvider() == m.GetSpec().GetProvider():
	case !s.receives(m) && !SkipsCopy(s.Pool(m.GetSpec().GetPool())):
		return fmt.Sprintf("the data of %s is on kept disks at provider %s, and no machine is there to copy it from: apply the pool with that "+
			"provider and move it once it is ready, or give the data up with `provisionr delete disk %[2]s/%[1]s`", slot, current.GetProvider())
	}
	return ""
}
