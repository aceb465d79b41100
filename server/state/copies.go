package state

import (
	"iter"
	"slices"
	"strconv"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// MaxDiskHomes bounds the slots whose kept disks are on record. When it is reached, further slots with kept disks wait.
const MaxDiskHomes = 100_000

// SkipsCopy reports whether a pool's machines start with empty disks at another provider.
func SkipsCopy(p *provisionrv1.Pool) bool { return p.GetSpec().GetRollout().GetMoveData() == "drain" }

// FinalPass identifies the final pass of the copy from a holder. It is 0 while the holder may run its services.
func FinalPass(holder *provisionrv1.Machine) int64 {
	if since := holder.GetStatus().GetStandby(); since != nil {
		return since.AsTime().UnixNano()
	}
	return 0
}

// CopyProgress returns what a replacement has reported of the pass that is due, or nil.
func CopyProgress(holder, replacement *provisionrv1.Machine) *provisionrv1.CopyProgress {
	if c := replacement.GetStatus().GetAgent().GetCopy(); c.GetFinal() == FinalPass(holder) {
		return c
	}
	return nil
}

// DiskHome returns the record of a slot's kept disks, or nil. It is first written when they lose their machine, or when a replacement takes over.
func (s *Snapshot) DiskHome(slot string) *raftlogv1.DiskHome {
	return get[*raftlogv1.DiskHome](s, TableDiskHomes, key(slot))
}

// DiskHomes yields all records of kept disks.
func (s *Snapshot) DiskHomes() iter.Seq[*raftlogv1.DiskHome] {
	return scan[*raftlogv1.DiskHome](s, TableDiskHomes, idIndex, nil)
}

// NumbersWithDisks returns, sorted, those of a pool's present and former slots whose kept disks are on record.
func (s *Snapshot) NumbersWithDisks(pool string) (numbers []uint32) {
	for home := range scan[*raftlogv1.DiskHome](s, TableDiskHomes, idIndex, []byte(pool+"-")) {
		if n, err := strconv.ParseUint(home.GetSlot()[len(pool)+1:], 10, 32); err == nil {
			numbers = append(numbers, uint32(n))
		}
	}
	slices.Sort(numbers)
	return numbers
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
