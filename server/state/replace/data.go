package replace

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/implied"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// setsPerIncarnation keeps the sets that are begun after a restore apart from those that the snapshot does not know of.
const setsPerIncarnation = 1000

// Data returns the kept disks that hold a slot's current data, or nil if none are known.
func Data(s *state.Snapshot, slot string) *raftlogv1.DiskHome {
	if holder := s.Machine(s.Slot(slot).GetHolder()); state.Served(holder) {
		return DataWith(s, holder)
	}
	return s.DiskHome(slot)
}

// DataWith returns the [Data] of a slot once a machine has it.
func DataWith(s *state.Snapshot, m *provisionrv1.Machine) *raftlogv1.DiskHome {
	return dataAfter(s, s.DiskHome(m.GetSpec().GetSlot()), m)
}

func dataAfter(s *state.Snapshot, was *raftlogv1.DiskHome, m *provisionrv1.Machine) *raftlogv1.DiskHome {
	is := state.DisksOf(m)
	switch {
	case s.FeatureLevel() < state.LevelMounts:
		return cmp.Or(is, was)
	case is != nil:
		is.Disks, is.Machine, is.PoolUid = mountsOf(s, m), m.GetSpec(), s.Pool(m.GetSpec().GetPool()).GetMetadata().GetUid()
	case was == nil, !state.Served(m):
		return was
	default:
		is = &raftlogv1.DiskHome{Slot: was.GetSlot(), Provider: was.GetProvider(), Set: was.GetSet(), Released: true}
	}
	is.Begun = was.GetBegun()
	if sameSet(was, is) && !was.GetReleased() {
		is.Copied = was.GetCopied()
	}
	if s.FeatureLevel() >= state.LevelLosses {
		for _, mount := range is.Disks {
			mount.SizeGib = state.DiskGib(m, mount.GetNumber())
		}
	}
	for _, mount := range was.GetDisks() {
		if sameSet(was, is) && numbered(is.Disks, mount.GetNumber()) == nil {
			is.Disks = append(is.Disks, &raftlogv1.Mount{Number: mount.GetNumber(), Path: mount.GetPath(), Label: mount.GetLabel(), Left: true})
		}
	}
	return is
}

func sameSet(a, b *raftlogv1.DiskHome) bool {
	return a.GetProvider() == b.GetProvider() && a.GetSet() == b.GetSet()
}

func numbered(all []*raftlogv1.Mount, number uint32) *raftlogv1.Mount {
	if i := slices.IndexFunc(all, func(m *raftlogv1.Mount) bool { return m.GetNumber() == number }); i >= 0 {
		return all[i]
	}
	return nil
}

// LabelOf returns the label that agents give a file system, and look for.
func LabelOf(f *provisionrv1.Filesystem) string {
	return cmp.Or(f.GetLabel(), implied.Label(f.GetPath()))
}

// mounts returns a machine's kept disks with the paths that a pool gives them.
func mounts(m *provisionrv1.MachineSpec, pool *provisionrv1.Pool) (all []*raftlogv1.Mount) {
	for _, number := range state.KeptDisks(m.GetHardware()) {
		all = append(all, &raftlogv1.Mount{Number: number})
	}
	for _, f := range pool.GetSpec().GetFilesystems() {
		if mount := numbered(all, f.GetDisk()); mount != nil {
			mount.Path, mount.Label = f.GetPath(), LabelOf(f)
		}
	}
	return all
}

// mountsOf returns what a machine's kept disks hold. The generation that it has proven says so, unless that was written for the disks of
// another place. Otherwise they hold what they did before the machine got them.
func mountsOf(s *state.Snapshot, m *provisionrv1.Machine) []*raftlogv1.Mount {
	made := m.GetSpec()
	if !keepsAny(made.GetHardware()) {
		return nil
	}
	pool := s.Pool(made.GetPool())
	runs := s.PoolAt(pool, cmp.Or(m.GetStatus().GetProvenGeneration(), state.Wanted(pool, m)))
	if state.Destination(runs, m) != made.GetProvider() {
		runs = s.PoolAt(pool, made.GetPoolGeneration())
	} else if state.Served(m) {
		all, first := mounts(made, runs), mounts(made, s.PoolAt(pool, made.GetPoolGeneration()))
		for i, mount := range all {
			mount.Label = cmp.Or(mount.Label, first[i].Label) // The agent still finds a file system that is no longer listed.
		}
		return all
	}
	all, home := mounts(made, runs), s.DiskHome(made.GetSlot())
	inherits := state.DisksOf(m) == nil || sameSet(home, state.DisksOf(m))
	for _, mount := range all {
		if known := numbered(home.GetDisks(), mount.Number); known != nil && inherits {
			mount.Path, mount.Label = known.GetPath(), known.GetLabel()
		}
	}
	return all
}

// decideSet chooses the next machine's set of kept disks. At another provider that is a new one, so that no disk which ever held the
// slot's data is overwritten or mistaken for it. An unfinished set is resumed only for the purpose that it was begun for.
func (d *decision) decideSet(data *raftlogv1.DiskHome) {
	if (data == nil || data.GetProvider() == d.To.GetProvider()) && !d.Copies {
		d.Set = data.GetSet()
		return
	}
	used := max(data.GetSet(), uint32(max(d.s.Cluster().GetIncarnation(), 1)-1)*setsPerIncarnation)
	d.Begun = &raftlogv1.BegunSet{Set: data.GetBegun().GetSet(), Copied: d.CopiedPaths(), Disks: mounts(d.To, d.Pool)}
	if resumes := d.Begun.Set > used && proto.Equal(d.Begun, data.GetBegun()); !resumes {
		d.Begun.Set = setAfter(max(used, d.Begun.Set), d.Copies)
	}
	d.Set = d.Begun.Set
}

// setAfter numbers a new set as 0.3.0 did, which recorded no unfinished sets: half a copy of that time may lie under the next odd number.
func setAfter(used uint32, copied bool) uint32 {
	if nextIsOdd := used%2 == 0; nextIsOdd == copied {
		return used + 1
	}
	return used + 2
}

// MovedFrom returns the machine that last served a machine's slot, if its data was copied from there and has not served since.
func MovedFrom(s *state.Snapshot, m *provisionrv1.Machine) *provisionrv1.Machine {
	if s.Slot(m.GetSpec().GetSlot()).GetDisksWith().GetProvider() != m.GetSpec().GetProvider() {
		return nil
	}
	last := latest(s.MachinesAt(m.GetSpec().GetPool(), m.GetSpec().GetIndex()), state.Served)
	reachable := state.DisksOf(last) != nil && !last.GetStatus().GetLost() && s.Provider(last.GetSpec().GetProvider()) != nil
	if !reachable || !Copies(s, last.GetSpec(), m.GetSpec()) {
		return nil
	}
	return last
}
