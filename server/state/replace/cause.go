package replace

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Cause is why a machine is replaced.
type Cause int

// Causes, of which the first that applies counts.
const (
	None    Cause = iota
	Asked         // by a user
	Aged          // its pool's machineTtl is over
	Moved         // its pool has another place
	Changed       // its pool has changed in a way that no agent can follow
)

func (d *decision) decideCause() {
	// A machine that was taken back after a restore was made for a generation that is lost, whatever number its record has.
	mayBeTakenBack := d.s.RestoreID() != 0 && state.Served(d.Old) && d.Old.GetMetadata().GetCreated().AsTime().UnixNano() < d.s.RestoreID()
	if mayBeTakenBack || d.Old.GetSpec().GetPoolGeneration() != d.Pool.GetMetadata().GetGeneration() {
		d.compare()
	}
	end, mortal := state.EndOfLife(d.newest, d.Old)
	switch asked := d.Old.GetStatus().GetReplace(); {
	case asked != "":
		d.Cause, d.Why = Asked, asked
	case mortal && !d.s.Paused(d.newest) && d.due(end):
		d.Cause, d.Why = Aged, "it is older than machineTtl"
	case d.Recovers:
	case d.Misplaced:
		d.Cause, d.Why = Moved, d.Differs
	case d.Differs != "":
		d.Cause, d.Why = Changed, d.Differs
	default:
		d.Growths = d.growths()
	}
}

// due reports whether a time has come, and otherwise notes it.
func (d *decision) due(t time.Time) bool {
	if t.After(d.Now) {
		d.Until = times.Earliest(d.Until, t)
	}
	return !t.After(d.Now)
}

// compare sets Differs, Misplaced and Recovers.
func (d *decision) compare() {
	d.Differs = d.s.Misplaced(d.Pool, d.Old)
	if d.Misplaced = d.Differs != ""; !d.Misplaced {
		d.Differs = d.otherSpec()
		return
	}
	made := d.Old.GetSpec()
	atTheData := d.isHolder() && d.row.GetDisksWith().GetProvider() == made.GetProvider()
	d.Recovers = atTheData && !state.Served(d.Old) && leavesDisks(made, d.nextSpec()) && !d.keepsOtherDisks() && !d.madeRenumbered()
}

// madeRenumbered reports whether a machine has not been launched, and its own generation wants the slot's data on other disks. A move must
// not lift that block.
func (d *decision) madeRenumbered() bool {
	if d.Old.GetStatus().GetLaunch() != nil || d.Old.GetSpec().GetPoolGeneration() == d.row.GetDisksWith().GetPoolGeneration() {
		return false
	}
	return Decide(d.s, Slot{Pool: d.s.PoolAt(d.newest, d.Old.GetSpec().GetPoolGeneration()), Index: d.Index, New: d.Old}).Block.Ambiguous()
}

// otherSpec returns why a machine in the right place does not match its pool, or "". Settings left to the provider match every machine,
// so removing hardware or an image from a manifest replaces nothing.
func (d *decision) otherSpec() string {
	made := d.Old.GetSpec()
	switch spec := state.At(d.Pool, made.GetProvider()).GetSpec(); {
	case !proto.Equal(spec.GetOs(), made.GetOs()):
		return "the pool has another operating system"
	case !hasHardware(d.resizedHardware(), spec.GetHardware()):
		return "the pool has other hardware"
	case proto.Size(spec.GetImage()) > 0 && !proto.Equal(spec.GetImage(), made.GetImage()):
		return "the pool has another image"
	case !isPlaced(made.GetPlacement(), spec.GetPlacement(), made.GetIndex()):
		return "the pool has another placement"
	case !sameSpot(made.GetSpot(), spec.GetSpot()):
		return "the pool's spot settings have changed"
	case spec.GetZone() != "" && spec.GetZone() != made.GetZone():
		return "the pool has another zone"
	case d.s.MountsOtherDisks(d.Pool, d.Old):
		return "the pool mounts other disks"
	case d.keepsOtherDisks():
		return "the pool keeps other disks"
	}
	return ""
}

// keepsOtherDisks reports whether a change of keep has overtaken a machine that has yet to serve, so that it would start without data
// that its pool keeps.
func (d *decision) keepsOtherDisks() bool {
	made, wanted := d.Old.GetSpec(), state.KeptDisks(d.Pool.GetSpec().GetHardware())
	switch {
	case state.Served(d.Old):
		return false
	case !d.isHolder():
		return !slices.Equal(state.KeptDisks(made.GetHardware()), wanted)
	case made.GetPoolGeneration() == d.row.GetDisksWith().GetPoolGeneration():
		return false // The next one would be the same.
	}
	all := d.s.DiskHome(d.name).GetDisks()
	return slices.ContainsFunc(all, func(disk *raftlogv1.Mount) bool {
		entry, displaced := entryFor(d.Pool, disk, all)
		stillKept := !displaced && slices.Contains(wanted, cmp.Or(entry.GetDisk(), disk.GetNumber()))
		return !disk.GetLeft() && stillKept && !keeps(made, disk.GetNumber())
	})
}

// Superseded reports whether a machine that has not been launched should be made again for a pool. That costs nothing, so any change of
// place, hardware, image or placement counts: it may be what makes the launch possible.
func Superseded(s *state.Snapshot, pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	made := m.GetSpec()
	wanted := state.At(pool, made.GetProvider()).GetSpec()
	same := proto.Equal(wanted.GetHardware(), made.GetHardware()) && proto.Equal(wanted.GetImage(), made.GetImage()) &&
		proto.Equal(wanted.GetPlacement(), made.GetPlacement())
	return !same || s.Misplaced(pool, m) != ""
}

// hasHardware reports whether a machine has the wanted hardware. Extra disks are not a mismatch.
func hasHardware(made, wanted *provisionrv1.Hardware) bool {
	if cmp.Or(made.GetArchitecture(), "amd64") != cmp.Or(wanted.GetArchitecture(), "amd64") {
		return false
	}
	has := func(made, wanted uint32) bool { return wanted == 0 || made == wanted }
	disks := made.GetDisks()
	return has(made.GetCpus(), wanted.GetCpus()) && has(made.GetMemoryMib(), wanted.GetMemoryMib()) && has(made.GetDiskGib(), wanted.GetDiskGib()) &&
		(len(wanted.GetTypes()) == 0 || slices.Equal(made.GetTypes(), wanted.GetTypes())) &&
		(proto.Size(wanted.GetRootDisk()) == 0 || proto.Equal(made.GetRootDisk(), wanted.GetRootDisk())) &&
		slices.EqualFunc(disks[:min(len(disks), len(wanted.GetDisks()))], wanted.GetDisks(), sameDisk)
}

// sameDisk compares disks ignoring Keep: turning it on must not replace the disk and lose its data.
func sameDisk(made, wanted *provisionrv1.Disk) bool {
	wanted = proto.CloneOf(wanted)
	wanted.Keep = made.GetKeep()
	return proto.Equal(made, wanted)
}

// isPlaced reports whether a machine has the wanted placement. An unwanted extra, such as a public address, is a mismatch.
func isPlaced(made, wanted *provisionrv1.Placement, index uint32) bool {
	has := func(made, wanted string) bool { return wanted == "" || made == wanted }
	return (len(wanted.GetZones()) == 0 || slices.Equal(made.GetZones(), wanted.GetZones())) &&
		has(made.GetGroup(), wanted.GetGroup()) && has(made.GetPublicNetwork(), wanted.GetPublicNetwork()) &&
		made.GetPublicAddress() == wanted.GetPublicAddress() && made.GetIpv6() == wanted.GetIpv6() &&
		made.GetKeyPair() == wanted.GetKeyPair() && made.GetIdentity() == wanted.GetIdentity() &&
		made.GetMetadataHops() == wanted.GetMetadataHops() &&
		slices.Equal(made.GetFirewallGroups(), wanted.GetFirewallGroups()) && state.PublicAddress(made, index) == state.PublicAddress(wanted, index)
}

// sameSpot ignores ReturnAfter, which has no part in a launch.
func sameSpot(made, wanted *provisionrv1.Spot) bool {
	if wanted != nil {
		wanted = proto.CloneOf(wanted)
		wanted.ReturnAfter = made.GetReturnAfter()
	}
	return proto.Equal(made, wanted)
}
