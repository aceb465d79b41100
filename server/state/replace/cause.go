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
	"github.com/provisionr/provisionr/server/state/brake"
)

// Cause is why a machine is replaced.
type Cause int

// The causes, in order of precedence.
const (
	None    Cause = iota
	Asked         // a user has requested it
	Aged          // the machine is older than its pool's machineTtl
	Moved         // its pool has moved to another provider or network
	Changed       // its pool has changed in a way that cannot be applied to an existing machine
)

// decideCause decides whether the slot's existing machine, d.Old, must be replaced, and sets Cause and Why. If the machine matches its
// pool, it sets Growths (the disks to enlarge in place) instead.
func (d *decision) decideCause() {
	// A machine that was readopted after a restore of the cluster was created for a generation that the restore lost, so it must be
	// compared even if its generation number matches. RestoreID is the time of the restore. The same holds for its successor, if that was
	// launched with its spec at another provider to recover its data.
	mayHaveLostSpec := d.s.RestoreID() != 0 && state.Served(d.Old) &&
		(d.Old.GetMetadata().GetCreated().AsTime().UnixNano() < d.s.RestoreID() || d.s.Misplaced(d.Pool, d.Old) != "")
	if mayHaveLostSpec || d.Old.GetSpec().GetPoolGeneration() != d.Pool.GetMetadata().GetGeneration() {
		d.compareWithPool()
	}
	end, hasLifetime := state.EndOfLife(d.newest, d.Old)
	switch asked := d.Old.GetStatus().GetReplace(); {
	case asked != "":
		d.Cause, d.Why = Asked, asked
	case hasLifetime && !brake.On(d.s, d.newest, nil).Stop(brake.EndLifetime) && d.due(end):
		d.Cause, d.Why = Aged, "it is older than machineTtl"
	// The machine is misplaced, but must first become ready so that the slot's data can be copied from it.
	case d.Recovers:
	case d.Misplaced:
		d.Cause, d.Why = Moved, d.Differs
	case d.Differs != "":
		d.Cause, d.Why = Changed, d.Differs
	default:
		d.Growths = d.growths()
	}
}

// due reports whether the time t has come. If not, it lowers d.Until to t, because the decision may change then.
func (d *decision) due(t time.Time) bool {
	if t.After(d.Now) {
		d.Until = times.Earliest(d.Until, t)
	}
	return !t.After(d.Now)
}

// compareWithPool sets Differs (how the machine differs from its pool), Misplaced (it is at the wrong provider or network) and
// Recovers. A misplaced machine "recovers" if it is starting at the provider that has the slot's data, so that the data can be copied
// from it. It is not replaced until it has been ready.
func (d *decision) compareWithPool() {
	d.Differs = d.s.Misplaced(d.Pool, d.Old)
	d.Misplaced = d.Differs != ""
	if !d.Misplaced {
		d.Differs = d.specMismatch()
		return
	}
	oldSpec := d.Old.GetSpec()
	isWhereDataIs := d.isHolder() && d.row.GetDisksWith().GetProvider() == oldSpec.GetProvider()
	startsWithData := isWhereDataIs && !state.Served(d.Old) && leavesDisks(oldSpec, d.nextSpec())
	d.Recovers = startsWithData && !d.keepsOtherDisks() && !d.blockedByOwnGeneration()
}

// blockedByOwnGeneration reports whether the machine cannot be launched, because the version of the pool's spec that it was created for
// expects the slot's data on other disks. Such a machine must stay blocked even if the pool then moves to another provider.
func (d *decision) blockedByOwnGeneration() bool {
	if d.Old.GetStatus().GetLaunch() != nil || d.Old.GetSpec().GetPoolGeneration() == d.row.GetDisksWith().GetPoolGeneration() {
		return false
	}
	return Decide(d.s, Slot{Pool: d.s.PoolAt(d.newest, d.Old.GetSpec().GetPoolGeneration()), Index: d.Index, New: d.Old}).Block.Ambiguous()
}

// specMismatch returns why a machine in the right place does not match its pool, or "". Settings left to the provider match every machine,
// so removing hardware or an image from a manifest replaces nothing.
func (d *decision) specMismatch() string {
	oldSpec := d.Old.GetSpec()
	switch spec := state.At(d.Pool, oldSpec.GetProvider()).GetSpec(); {
	case !proto.Equal(spec.GetOs(), oldSpec.GetOs()):
		return "the pool has another operating system"
	case !hasHardware(d.resizedHardware(), spec.GetHardware()):
		return "the pool has other hardware"
	case proto.Size(spec.GetImage()) > 0 && !proto.Equal(spec.GetImage(), oldSpec.GetImage()):
		return "the pool has another image"
	case !hasPlacement(oldSpec.GetPlacement(), spec.GetPlacement(), oldSpec.GetIndex()):
		return "the pool has another placement"
	case !sameSpot(oldSpec.GetSpot(), spec.GetSpot()):
		return "the pool's spot settings have changed"
	case spec.GetZone() != "" && spec.GetZone() != oldSpec.GetZone():
		return "the pool has another zone"
	case d.s.MountsOtherDisks(d.Pool, d.Old):
		return "the pool mounts other disks"
	// A replacement with the same kept disks would not find more of the slot's data.
	case d.keepsOtherDisks() && !slices.Equal(state.KeptDisks(oldSpec.GetHardware()), state.KeptDisks(spec.GetHardware())):
		return "the pool keeps other disks"
	}
	return ""
}

// keepsOtherDisks reports whether the pool's set of kept disks (disks that outlive their machine) changed after the machine was created
// and before it first served, so that it would start without data that the pool keeps.
func (d *decision) keepsOtherDisks() bool {
	oldSpec, wanted := d.Old.GetSpec(), state.KeptDisks(d.Pool.GetSpec().GetHardware())
	switch {
	case state.Served(d.Old):
		return false
	// The machine does not occupy the slot, so compare it with the pool alone and not with the slot's recorded disks.
	case !d.isHolder():
		return !slices.Equal(state.KeptDisks(oldSpec.GetHardware()), wanted)
	case oldSpec.GetPoolGeneration() == d.row.GetDisksWith().GetPoolGeneration():
		return false // A replacement would have the same disks.
	}
	// Look for a disk that the slot still uses and the pool still keeps, but that the machine would not attach.
	all := d.s.DiskHome(d.name).GetDisks()
	return slices.ContainsFunc(all, func(disk *raftlogv1.Mount) bool {
		entry, displaced := filesystemFor(d.Pool, disk, all)
		stillKept := !displaced && slices.Contains(wanted, cmp.Or(entry.GetDisk(), disk.GetNumber()))
		return !disk.GetLeft() && stillKept && !keeps(oldSpec, disk.GetNumber())
	})
}

// Superseded reports whether a machine that has not been launched yet should be recreated from the pool's current spec. Recreating it
// loses nothing, so any change of provider, network, hardware, image or placement is enough: the change may be what makes the launch
// possible.
func Superseded(s *state.Snapshot, pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	made := m.GetSpec()
	wanted := state.At(pool, made.GetProvider()).GetSpec()
	same := proto.Equal(wanted.GetHardware(), made.GetHardware()) && proto.Equal(wanted.GetImage(), made.GetImage()) &&
		proto.Equal(wanted.GetPlacement(), made.GetPlacement())
	return !same || s.Misplaced(pool, m) != ""
}

// hasHardware reports whether a machine has the wanted hardware. Extra disks are not a mismatch.
func hasHardware(actual, wanted *provisionrv1.Hardware) bool {
	if cmp.Or(actual.GetArchitecture(), "amd64") != cmp.Or(wanted.GetArchitecture(), "amd64") {
		return false
	}
	has := func(got, want uint32) bool { return want == 0 || got == want }
	sizesMatch := has(actual.GetCpus(), wanted.GetCpus()) &&
		has(actual.GetMemoryMib(), wanted.GetMemoryMib()) &&
		has(actual.GetDiskGib(), wanted.GetDiskGib())
	typesMatch := len(wanted.GetTypes()) == 0 || slices.Equal(actual.GetTypes(), wanted.GetTypes())
	if !sizesMatch || !typesMatch {
		return false
	}
	if proto.Size(wanted.GetRootDisk()) > 0 && !proto.Equal(actual.GetRootDisk(), wanted.GetRootDisk()) {
		return false
	}
	disks := actual.GetDisks()
	return slices.EqualFunc(disks[:min(len(disks), len(wanted.GetDisks()))], wanted.GetDisks(), sameDisk)
}

// sameDisk compares disks ignoring Keep: turning it on must not replace the disk and lose its data.
func sameDisk(made, wanted *provisionrv1.Disk) bool {
	wanted = proto.CloneOf(wanted)
	wanted.Keep = made.GetKeep()
	return proto.Equal(made, wanted)
}

// hasPlacement reports whether a machine has the wanted placement. An unwanted extra, such as a public address, is a mismatch.
func hasPlacement(made, wanted *provisionrv1.Placement, index uint32) bool {
	has := func(made, wanted string) bool { return wanted == "" || made == wanted }
	zonesMatch := len(wanted.GetZones()) == 0 || slices.Equal(made.GetZones(), wanted.GetZones())
	return zonesMatch &&
		has(made.GetGroup(), wanted.GetGroup()) &&
		has(made.GetPublicNetwork(), wanted.GetPublicNetwork()) &&
		made.GetPublicAddress() == wanted.GetPublicAddress() &&
		made.GetIpv6() == wanted.GetIpv6() &&
		made.GetKeyPair() == wanted.GetKeyPair() &&
		made.GetIdentity() == wanted.GetIdentity() &&
		made.GetMetadataHops() == wanted.GetMetadataHops() &&
		slices.Equal(made.GetFirewallGroups(), wanted.GetFirewallGroups()) &&
		state.PublicAddress(made, index) == state.PublicAddress(wanted, index)
}

// sameSpot compares spot settings. It ignores ReturnAfter, which does not affect the launch.
func sameSpot(made, wanted *provisionrv1.Spot) bool {
	if wanted != nil {
		wanted = proto.CloneOf(wanted)
		wanted.ReturnAfter = made.GetReturnAfter()
	}
	return proto.Equal(made, wanted)
}
