package state

import (
	"iter"
	"slices"
	"strconv"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// MaxDiskHomes limits the number of DiskHome records, each of which says where one slot's kept disks are. At the limit, further slots
// with kept disks wait.
const MaxDiskHomes = 100_000

// SkipsCopy reports whether a pool's machines start with empty disks, instead of a copy of their data, when they move to another
// provider.
func SkipsCopy(p *provisionrv1.Pool) bool { return p.GetSpec().GetRollout().GetMoveData() == "drain" }

// FinalPass returns the ID of the final pass of a disk copy, or 0 if that pass has not begun.
//
// When a machine moves to another provider, its kept (persistent) disks are copied to its replacement: first while the old machine,
// holder, still runs its services, and a final time after holder has been put on standby. The ID is the time at which the standby
// began.
func FinalPass(holder *provisionrv1.Machine) int64 {
	if since := holder.GetStatus().GetStandby(); since != nil {
		return since.AsTime().UnixNano()
	}
	return 0
}

// CopyProgress returns the progress that a replacement has reported for the current pass of the copy from holder, or nil.
func CopyProgress(holder, replacement *provisionrv1.Machine) *provisionrv1.CopyProgress {
	if c := replacement.GetStatus().GetAgent().GetCopy(); c.GetFinal() == FinalPass(holder) {
		return c
	}
	return nil
}

// DiskHome returns the record of where a slot's kept disks are, or nil. The record is first written when the disks lose their machine,
// or when a replacement takes over.
func (s *Snapshot) DiskHome(slot string) *raftlogv1.DiskHome {
	return get[*raftlogv1.DiskHome](s, TableDiskHomes, key(slot))
}

// DiskHomes yields all records of kept disks.
func (s *Snapshot) DiskHomes() iter.Seq[*raftlogv1.DiskHome] {
	return scan[*raftlogv1.DiskHome](s, TableDiskHomes, idIndex, nil)
}

// NumbersWithDisks returns the sorted numbers of a pool's current and former slots that have a DiskHome record.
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
