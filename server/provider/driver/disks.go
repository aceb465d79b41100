package driver

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Disk is a disk as a provider reports it. A kept disk belongs to a slot and outlives the slot's machines; Slot, Set and Number
// together are its identity. Fields without a comment mean the same as in [provisionrv1.KeptDisk].
type Disk[V any] struct {
	ID, Slot, Zone, Type string
	Number, Set, GiB     uint32
	// Kept is true for a kept disk of this cluster. The driver never touches any other disk.
	Kept bool
	// Holder is the instance that the disk is attached to, or "". Machine is that instance's machine ID, if known.
	Holder, Machine string
	// Legacy disks were made for one machine, before disks belonged to slots. LastUse ranks them: see [SupersedeDisks].
	Legacy  bool
	LastUse time.Time
	// Raw is the provider's own representation of the disk.
	Raw V
}

// DiskAPI is a provider's calls for existing disks. Creating and attaching them is part of its launch.
type DiskAPI[V any] interface {
	// ListDisks returns at least the kept disks of a slot, or of all slots for "".
	ListDisks(ctx context.Context, slot string) ([]Disk[V], error)
	// GetDisk returns NotFound only if the disk is known to be absent.
	GetDisk(ctx context.Context, id string) (Disk[V], error)
	// GrowDisk enlarges the disk and returns when it has the new size. gib is always larger than the current size.
	GrowDisk(ctx context.Context, d Disk[V], gib uint32) error
	// DeleteDisk deletes a disk. It is called only for detached disks, and may return NotFound.
	DeleteDisk(ctx context.Context, d Disk[V]) error
}

// Disks returns a DiskKeeper that is implemented with a provider's DiskAPI. It calls open once per operation to get an API client.
func Disks[V any, A DiskAPI[V]](open func(context.Context) (A, error)) provider.DiskKeeper {
	return diskKeeper[V, A]{open}
}

// Opened returns an open function, as [Disks] takes, for an API client that needs no connection set-up.
func Opened[A any](api A) func(context.Context) (A, error) {
	return func(context.Context) (A, error) { return api, nil }
}

type diskKeeper[V any, A DiskAPI[V]] struct {
	open func(context.Context) (A, error)
}

func (k diskKeeper[V, A]) KeptDisks(ctx context.Context, slot string) (all []*provisionrv1.KeptDisk, err error) {
	api, err := k.open(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := api.ListDisks(ctx, slot)
	if err != nil {
		return nil, err
	}
	for _, d := range listed {
		if d.Kept && (slot == "" || d.Slot == slot) {
			all = append(all, &provisionrv1.KeptDisk{
				Id: d.ID, Slot: d.Slot, Number: d.Number, Set: d.Set, SizeGib: d.GiB, Zone: d.Zone, Type: d.Type,
				Machine: cmp.Or(d.Machine, d.Holder),
			})
		}
	}
	return all, nil
}

func (k diskKeeper[V, A]) GrowKeptDisk(ctx context.Context, id string, gib uint32) error {
	api, d, err := k.getKeptDisk(ctx, id)
	if err != nil || d.GiB >= gib {
		return err
	}
	return api.GrowDisk(ctx, d, gib)
}

func (k diskKeeper[V, A]) DeleteKeptDisk(ctx context.Context, id string) error {
	api, d, err := k.getKeptDisk(ctx, id)
	if err == nil {
		err = d.CheckFree()
	}
	if err == nil {
		err = api.DeleteDisk(ctx, d)
	}
	if provider.KindOf(err) == provider.NotFound {
		return nil
	}
	return err
}

func (k diskKeeper[V, A]) getKeptDisk(ctx context.Context, id string) (api A, d Disk[V], err error) {
	if api, err = k.open(ctx); err != nil {
		return api, d, notFoundToUnknown(err)
	}
	if d, err = api.GetDisk(ctx, id); err == nil && !d.Kept {
		err = provider.Errorf(provider.Invalid, "%q is not a kept disk of this cluster", id)
	}
	return api, d, err
}

// FindDisk implements GetDisk by listing the disks of slot, or of all slots if slot is "".
func FindDisk[V any](ctx context.Context, api DiskAPI[V], slot, id string) (Disk[V], error) {
	all, err := api.ListDisks(ctx, slot)
	if err != nil {
		return Disk[V]{}, notFoundToUnknown(err)
	}
	if n := slices.IndexFunc(all, func(d Disk[V]) bool { return d.ID == id }); n >= 0 {
		return all[n], nil
	}
	return Disk[V]{}, provider.Errorf(provider.NotFound, "there is no disk %s", id)
}

// CheckFree returns Held if the disk is attached to an instance.
func (d Disk[V]) CheckFree() error {
	if d.Holder == "" {
		return nil
	}
	by := d.Holder
	if d.Machine != "" && d.Machine != by {
		by += ", which is machine " + d.Machine
	}
	return provider.Errorf(provider.Held, "disk %d of %s (%s) is attached to %s", d.Number, d.Slot, d.ID, by)
}

// WantedBy reports whether the disk is one of the kept disks that the launch request asks for.
func (d Disk[V]) WantedBy(r *provisionrv1.LaunchRequest) bool {
	return d.Kept && d.Slot == r.GetSlot() && d.Set == r.GetDiskSet() && slices.Contains(r.GetKeptDisks(), d.Number)
}

// MatchDisks returns the listed disks that a launch must attach, keyed by disk number. The launch must create any kept disks that are
// missing from the result. instance is the new machine's instance in the format of Disk.Holder, or "" while it is unknown. The errors
// are documented at [provider.DiskKeeper].
func MatchDisks[V any](r *provisionrv1.LaunchRequest, instance string, listed []Disk[V]) (map[uint32]Disk[V], error) {
	found := map[uint32]Disk[V]{}
	for _, d := range listed {
		if !d.WantedBy(r) {
			continue
		}
		if duplicate, ok := found[d.Number]; ok {
			kind := provider.Invalid
			if duplicate.Machine == r.GetMachineId() || d.Machine == r.GetMachineId() {
				kind = provider.Unknown // Invalid would say that there is no instance.
			}
			return nil, provider.Errorf(kind, "both %s and %s are disk %d of %s: take the tag %s off one, "+
				"or delete it with `provisionr delete disk`", duplicate.ID, d.ID, d.Number, d.Slot, provider.TagCluster)
		}
		found[d.Number] = d
	}
	for _, number := range r.GetKeptDisks() {
		d, zone := found[number], r.GetChoice().GetZone()
		switch {
		case instance != "" && d.Holder == instance: // already attached to this instance
		case instance == "" && d.Machine == r.GetMachineId(): // already attached to this machine
		case d.Holder != "":
			return nil, d.CheckFree()
		case instance == "" && d.Zone != "" && d.Zone != zone:
			return nil, provider.Errorf(provider.Invalid, "disk %d of %s (%s) is in zone %s, but the machine is planned for %s",
				number, d.Slot, d.ID, d.Zone, cmp.Or(zone, "none"))
		}
	}
	return found, nil
}

// InheritDisks calls [MatchDisks] for a launch whose instance is not known yet. If that succeeds, it grows the disks that are too
// small.
func InheritDisks[V any](ctx context.Context, api DiskAPI[V], r *provisionrv1.LaunchRequest, listed []Disk[V]) (map[uint32]Disk[V], error) {
	found, err := MatchDisks(r, "", listed)
	if err != nil {
		return nil, err
	}
	for _, d := range listed {
		if err := FitDisk(ctx, api, r, d); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// FitDisk grows a disk if the launch is about to attach it and it is too small.
func FitDisk[V any](ctx context.Context, api DiskAPI[V], r *provisionrv1.LaunchRequest, d Disk[V]) error {
	if !d.WantedBy(r) || d.Holder != "" {
		return nil
	}
	if gib := r.GetHardware().GetDisks()[d.Number-1].GetSizeGib(); gib > d.GiB {
		return notFoundToUnknown(api.GrowDisk(ctx, d, gib))
	}
	return nil
}

// NearDisks returns a copy of the request that is pinned to the zone of its existing kept disks. It returns the request unchanged if it
// already names a zone or has no such disks.
func NearDisks[V any](r *provisionrv1.LaunchRequest, listed []Disk[V]) *provisionrv1.LaunchRequest {
	for _, d := range listed {
		if d.WantedBy(r) && r.GetChoice().GetZone() == "" {
			r = proto.CloneOf(r)
			r.Choice.Zone = d.Zone
		}
	}
	return r
}

// SupersedeDisks sorts kept disks and resolves duplicates among legacy disks. Among disks with the same identity, the attached disk
// comes first, or else the most recently used. Every legacy disk after the first gets the number 0, so that it is never attached.
// Duplicates that are not legacy disks remain, for an operator to choose between.
func SupersedeDisks[V any](all []Disk[V]) {
	byIdentity := func(a, b Disk[V]) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Set, b.Set), cmp.Compare(a.Number, b.Number))
	}
	slices.SortFunc(all, func(a, b Disk[V]) int {
		attachedFirst := 0
		if a.Holder == "" || b.Holder == "" {
			attachedFirst = cmp.Compare(b.Holder, a.Holder)
		}
		return cmp.Or(byIdentity(a, b), attachedFirst, b.LastUse.Compare(a.LastUse), cmp.Compare(a.ID, b.ID))
	})
	// Go backwards, so that each disk is compared with a predecessor whose number has not been cleared yet.
	for n, d := range slices.Backward(all) {
		if n > 0 && d.Legacy && byIdentity(all[n-1], d) == 0 {
			all[n].Number = 0
		}
	}
}
