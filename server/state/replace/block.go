package replace

import (
	"fmt"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Obstacle is a kind of [Block].
type Obstacle int

// The obstacles. The first two block copying a slot's data, and the rest block launching its next machine.
const (
	Unlisted      Obstacle = iota // a disk has no file system that could be copied
	Remounted                     // its mount point changes together with its provider
	Renumbered                    // its file system is wanted on another disk of the same provider
	DataElsewhere                 // no machine can be launched where the data is
	InUse                         // an earlier machine still has the disks
	Unsupported                   // the cluster cannot keep further disks
)

// Block describes why the next machine of a slot cannot get the data on the slot's kept disks, which outlive each machine.
type Block struct {
	Obstacle Obstacle
	// Remedy is "" if the block ends by itself.
	Why, Remedy string
	// User is the machine that has the disks, if they are InUse.
	User *provisionrv1.Machine
}

// StopsLaunch reports whether b prevents launching the machine. b may be nil.
func (b *Block) StopsLaunch() bool {
	return b != nil && b.Obstacle != Unlisted && b.Obstacle != Remounted
}

// Ambiguous reports whether there is a block because the pool's spec does not say where data is wanted.
func (b *Block) Ambiguous() bool {
	return b != nil && (b.Obstacle == Unlisted || b.Obstacle == Remounted || b.Obstacle == Renumbered)
}

// String returns the reason with its remedy.
func (b *Block) String() string {
	if b.Remedy == "" {
		return b.Why
	}
	return b.Why + ": " + b.Remedy
}

func (d *decision) unlistedBlock(disk Disk) *Block {
	why := fmt.Sprintf("%s cannot take kept %s to another provider, because only file systems are copied", d.name, disk)
	remedy := fmt.Sprintf("first list its file system under filesystems, with `disk: %d`, and let that roll out; then move "+
		"the pool. To start with empty disks instead, set rollout.moveData to drain", disk.Number)
	return &Block{Obstacle: Unlisted, Why: why, Remedy: remedy}
}

// unmountedBlock is for a disk that the old machine does not mount. Listing its file system helps, unless the machine already waits to
// move, because no newer spec reaches it then.
func (d *decision) unmountedBlock(disk Disk) *Block {
	stored := d.s.Pool(d.Pool.GetMetadata().GetName())
	if d.Old == nil || !hasFilesystemAt(stored, disk.Path) || state.Destination(stored, d.Old) == d.From {
		return d.unlistedBlock(disk)
	}
	why := fmt.Sprintf("%s cannot copy kept %s to another provider, because its machine does not mount it", d.name, disk)
	remedy := fmt.Sprintf("run `provisionr delete machine %s`, which loses everything outside its kept disks; "+
		"the next machine mounts it, and then moves", d.name)
	return &Block{Obstacle: Unlisted, Why: why, Remedy: remedy}
}

func (d *decision) remountedBlock(disk Disk, path string) *Block {
	why := fmt.Sprintf("%s cannot copy kept %s to another provider and mount it at %s in one step", d.name, disk, path)
	remedy := fmt.Sprintf("first move the pool with the path %s, and let that roll out; then change the path, "+
		"with `label: %s`", disk.Path, disk.Label)
	return &Block{Obstacle: Remounted, Why: why, Remedy: remedy}
}

func (d *decision) renumberedBlock(disk Disk, onto uint32) *Block {
	why := fmt.Sprintf("the data of %s in %s is on kept disk %d, and the pool would mount disk %d there", d.name, disk.Path, disk.Number, onto)
	howToStartEmpty := "first apply the pool without that file system and without keep on its disk, and let that roll out; then apply this"
	if !d.handsOver() {
		howToStartEmpty = d.abandonHint()
	}
	remedy := fmt.Sprintf("leave it at position %d of hardware.disks, and add new disks at the end. "+
		"To start with an empty %s instead, %s", disk.Number, disk.Path, howToStartEmpty)
	return &Block{Obstacle: Renumbered, Why: why, Remedy: remedy}
}

func (d *decision) abandonHint() string {
	return fmt.Sprintf("give the data up with `provisionr delete disk %s/%s --abandon`", d.From, d.name)
}

// launchBlock returns why a machine with kept disks must not be launched yet, or nil.
func (d *decision) launchBlock(data *raftlogv1.DiskHome) *Block {
	elsewhere := data != nil && !data.GetReleased() && data.GetProvider() != d.To.GetProvider()
	switch user := d.diskUser(); {
	case data == nil && d.s.DiskHomesFull():
		why := fmt.Sprintf("%d slots have kept disks, which is the limit", state.MaxDiskHomes)
		return &Block{Obstacle: Unsupported, Why: why, Remedy: "delete unused ones with `provisionr delete disk`"}
	// The data is at another provider and cannot be copied, and the pool has not chosen to move without its data.
	case elsewhere && !d.Copies && !state.SkipsCopy(d.newest):
		d.From = data.GetProvider()
		why := fmt.Sprintf("the data of %s is on kept disks at provider %s, and no machine is there to copy it from", d.name, d.From)
		return &Block{Obstacle: DataElsewhere, Why: why, Remedy: "apply the pool with that provider and move it once it is ready, or " + d.abandonHint()}
	case user != nil:
		phase := state.PhaseName(user.GetStatus().GetPhase())
		why := fmt.Sprintf("the disks of %s are with machine %s, which is %s", d.name, user.GetMetadata().GetName(), phase)
		return &Block{Obstacle: InUse, Why: why, User: user}
	}
	return nil
}

// diskUser returns another machine that may still have the slot's disks at the new one's provider, or nil.
func (d *decision) diskUser() *provisionrv1.Machine {
	if d.New == nil {
		return nil
	}
	for m := range d.s.MachinesAt(d.To.GetPool(), d.Index) {
		other := m.GetMetadata().GetName() != d.New.GetMetadata().GetName() && m.GetSpec().GetProvider() == d.To.GetProvider()
		exists := m.GetStatus().GetLaunch() != nil && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE
		if other && exists && keepsAny(m.GetSpec().GetHardware()) {
			return m
		}
	}
	return nil
}
