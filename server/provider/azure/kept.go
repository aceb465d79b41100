package azure

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

func (p *Provider) listDisks(ctx context.Context) ([]armcompute.Disk, error) {
	return listAllPages(ctx, "disks", p.disks.NewListByResourceGroupPager(p.resourceGroup, nil),
		func(r armcompute.DisksClientListByResourceGroupResponse) []*armcompute.Disk { return r.Value })
}

// keptDisk is a managed disk in the driver's form. ID is the disk's name, and Raw is its Azure resource ID.
type keptDisk = driver.Disk[*string]

// diskAPI implements driver.DiskAPI. It manages kept disks, which belong to a slot (a stable identity in a pool, such as web-1) and
// outlive the slot's machines.
type diskAPI struct{ *Provider }

func (p diskAPI) diskOf(d armcompute.Disk) keptDisk {
	k := keptDisk{
		ID: deref(d.Name), Slot: tag(d.Tags, provider.TagSlot), GiB: uint32(deref(deref(d.Properties).DiskSizeGB)),
		Zone: strings.Join(derefAll(d.Zones), ""), Holder: strings.ToLower(baseName(deref(d.ManagedBy))), Raw: d.ID,
	}
	name := tag(d.Tags, provider.TagDisk)
	k.Number, k.Set = provider.ParseDiskName(name)
	hasDiskTag := provider.DiskName(k.Number, k.Set) == name
	k.Kept = hasDiskTag && p.owns(d.Location, d.Tags) && tag(d.Tags, provider.TagMachine) == ""
	if rest, ok := strings.CutPrefix(k.Holder, "pv-"); ok {
		k.Machine = "m-" + rest
	}
	if t := string(deref(deref(d.SKU).Name)); isPremium(t) {
		k.Type = t
	}
	return k
}

func (p diskAPI) ListDisks(ctx context.Context, _ string) (disks []keptDisk, err error) {
	all, err := p.listDisks(ctx)
	for _, d := range all {
		disks = append(disks, p.diskOf(d))
	}
	return disks, err
}

func (p diskAPI) GetDisk(ctx context.Context, id string) (keptDisk, error) {
	got, err := p.disks.Get(ctx, p.resourceGroup, id, nil)
	return p.diskOf(got.Disk), classify("read disk "+id, err)
}

// GrowDisk resizes a disk without detaching it. If Azure can only grow it while detached, the error advises replacing the machine.
func (p diskAPI) GrowDisk(ctx context.Context, d keptDisk, gib uint32) error {
	update := armcompute.DiskUpdate{Properties: &armcompute.DiskUpdateProperties{DiskSizeGB: new(int32(gib))}}
	poller, err := p.disks.BeginUpdate(ctx, p.resourceGroup, d.ID, update, nil)
	_, err = awaitResult(ctx, "grow disk "+d.ID, poller, err)
	return err
}

func (p diskAPI) DeleteDisk(ctx context.Context, d keptDisk) error {
	poller, err := p.disks.BeginDelete(ctx, p.resourceGroup, d.ID, nil)
	return awaitDeletion(ctx, "disk "+d.ID, poller, err)
}

// keptDiskName returns the name for a new kept disk. The slot's name is hashed if the result would exceed Azure's limit of 80
// characters.
func (p *Provider) keptDiskName(r *provisionrv1.LaunchRequest, number uint32) string {
	slot, suffix := r.GetSlot(), "-d"+provider.DiskName(number, r.GetDiskSet())
	if len(p.prefix()+slot+suffix) > 80 {
		slot = fmt.Sprintf("%.16x", sha256.Sum256([]byte(slot)))
	}
	return p.prefix() + slot + suffix
}

// slotDisks returns the existing kept disks that a launch inherits, by disk number. It fails if any of them cannot be used.
//
// Disks are identified by their tags, so that a user can substitute a restored disk. Because lists may be out of date, each disk is
// also looked up under the name that it would have been created with.
func (p diskAPI) slotDisks(ctx context.Context, r *provisionrv1.LaunchRequest) (map[uint32]keptDisk, error) {
	if len(r.GetKeptDisks()) == 0 {
		return nil, nil
	}
	listed, err := p.ListDisks(ctx, r.GetSlot())
	if err != nil {
		return nil, err
	}
	var names []string
	for _, number := range r.GetKeptDisks() {
		names = append(names, p.keptDiskName(r, number))
	}
	for _, d := range listed {
		if d.WantedBy(r) && !slices.Contains(names, strings.ToLower(d.ID)) {
			names = append(names, d.ID)
		}
	}
	var fresh []keptDisk
	taken := map[string]bool{}
	for _, name := range names {
		if d, err := p.GetDisk(ctx, name); err == nil {
			fresh = append(fresh, d)
			taken[name] = true
		} else if !notFound(err) {
			return nil, err
		}
	}
	found, err := driver.InheritDisks(ctx, p, r, fresh)
	if err != nil {
		return nil, err
	}
	for _, number := range r.GetKeptDisks() {
		if name := p.keptDiskName(r, number); taken[name] && !found[number].Kept {
			return nil, invalid("disk %s lacks the tags of disk %d of %s: restore them, or delete it", name, number, r.GetSlot())
		}
	}
	return found, nil
}

// attachKeptDisks attaches a launch's kept disks to its VM, after creating those that are not in existing.
func (p *Provider) attachKeptDisks(
	ctx context.Context, r *provisionrv1.LaunchRequest, vm *armcompute.VirtualMachine, existing map[uint32]keptDisk,
) error {
	storage := deref(deref(vm.Properties).StorageProfile)
	if r.GetHardware().GetRootDisk().GetKeep() {
		// The root disk inherited the VM's machine tag. Replace its tags, or it would be deleted with the machine.
		update := armcompute.DiskUpdate{Tags: tagsOf(provider.KeptDiskTags(r, 0))}
		poller, err := p.disks.BeginUpdate(ctx, p.resourceGroup, deref(deref(storage.OSDisk).Name), update, nil)
		if _, err := awaitResult(ctx, "tag the root disk of VM "+deref(vm.Name), poller, err); err != nil {
			return err
		}
	}
	var attach armcompute.AttachDetachDataDisksRequest
	for _, number := range r.GetKeptDisks() {
		// The VM lists a disk even if attaching it failed.
		listed := slices.ContainsFunc(derefAll(storage.DataDisks), func(d armcompute.DataDisk) bool { return deref(d.Lun) == *lun(number) })
		d, exists := existing[number]
		if listed && d.Holder != "" {
			continue
		}
		id := d.Raw
		if !exists {
			name := p.keptDiskName(r, number)
			poller, err := p.disks.BeginCreateOrUpdate(ctx, p.resourceGroup, name, p.keptDiskRequest(r, number), nil)
			made, err := awaitResult(ctx, "create disk "+name, poller, err)
			if err != nil {
				return err
			}
			id = made.ID
		}
		attach.DataDisksToAttach = append(attach.DataDisksToAttach, &armcompute.DataDisksToAttach{
			DiskID: id, Lun: lun(number), Caching: new(armcompute.CachingTypesNone), DeleteOption: new(armcompute.DiskDeleteOptionTypesDetach),
		})
	}
	if len(attach.DataDisksToAttach) == 0 {
		return nil
	}
	poller, err := p.vms.BeginAttachDetachDataDisks(ctx, p.resourceGroup, deref(vm.Name), attach, nil)
	_, err = awaitResult(ctx, "attach the kept disks of "+r.GetSlot(), poller, err)
	return err
}
