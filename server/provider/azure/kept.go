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
	return collect(ctx, "disks", p.disks.NewListByResourceGroupPager(p.group, nil),
		func(r armcompute.DisksClientListByResourceGroupResponse) []*armcompute.Disk { return r.Value })
}

// keptDisk has a disk's name as its ID, and its resource ID as Raw.
type keptDisk = driver.Disk[*string]

// diskAPI implements driver.DiskAPI.
type diskAPI struct{ *Provider }

func (p diskAPI) diskOf(d armcompute.Disk) keptDisk {
	k := keptDisk{
		ID: val(d.Name), Slot: tag(d.Tags, provider.TagSlot), GiB: uint32(val(val(d.Properties).DiskSizeGB)),
		Zone: strings.Join(vals(d.Zones), ""), Holder: strings.ToLower(base(val(d.ManagedBy))), Raw: d.ID,
	}
	name := tag(d.Tags, provider.TagDisk)
	k.Number, k.Set = provider.ParseDiskName(name)
	k.Kept = provider.DiskName(k.Number, k.Set) == name && p.owns(d.Location, d.Tags) && tag(d.Tags, provider.TagMachine) == ""
	if rest, ok := strings.CutPrefix(k.Holder, "pv-"); ok {
		k.Machine = "m-" + rest
	}
	if t := string(val(val(d.SKU).Name)); premium(t) {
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
	got, err := p.disks.Get(ctx, p.group, id, nil)
	return p.diskOf(got.Disk), classify("read disk "+id, err)
}

// GrowDisk is refused where Azure needs a detached disk: see the hints.
func (p diskAPI) GrowDisk(ctx context.Context, d keptDisk, gib uint32) error {
	update := armcompute.DiskUpdate{Properties: &armcompute.DiskUpdateProperties{DiskSizeGB: new(int32(gib))}}
	poller, err := p.disks.BeginUpdate(ctx, p.group, d.ID, update, nil)
	_, err = finish(ctx, "grow disk "+d.ID, poller, err)
	return err
}

func (p diskAPI) DeleteDisk(ctx context.Context, d keptDisk) error {
	poller, err := p.disks.BeginDelete(ctx, p.group, d.ID, nil)
	return deleted(ctx, "disk "+d.ID, poller, err)
}

// keptName returns the name of a slot's new disk. Names have at most 80 characters.
func (p *Provider) keptName(r *provisionrv1.LaunchRequest, number uint32) string {
	slot, end := r.GetSlot(), "-d"+provider.DiskName(number, r.GetDiskSet())
	if len(p.prefix()+slot+end) > 80 {
		slot = fmt.Sprintf("%.16x", sha256.Sum256([]byte(slot)))
	}
	return p.prefix() + slot + end
}

// slotDisks returns the existing kept disks of a launch by number, if it can have them all. Tags identify a disk, so that users can
// put a restored one in its place. Lists lag, so each is also read by the name that it would have.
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
		names = append(names, p.keptName(r, number))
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
			fresh, taken[name] = append(fresh, d), true
		} else if !notFound(err) {
			return nil, err
		}
	}
	found, err := driver.InheritDisks(ctx, p, r, fresh)
	if err != nil {
		return nil, err
	}
	for _, number := range r.GetKeptDisks() {
		if name := p.keptName(r, number); taken[name] && !found[number].Kept {
			return nil, invalid("disk %s lacks the tags of disk %d of %s: restore them, or delete it", name, number, r.GetSlot())
		}
	}
	return found, nil
}

// attachKept gives a VM its kept disks. existing has those that need not be created.
func (p *Provider) attachKept(
	ctx context.Context, r *provisionrv1.LaunchRequest, vm *armcompute.VirtualMachine, existing map[uint32]keptDisk,
) error {
	storage := val(val(vm.Properties).StorageProfile)
	if r.GetHardware().GetRootDisk().GetKeep() {
		// It inherited the machine's tag, with which it would be deleted.
		update := armcompute.DiskUpdate{Tags: tagsOf(provider.KeptDiskTags(r, 0))}
		poller, err := p.disks.BeginUpdate(ctx, p.group, val(val(storage.OSDisk).Name), update, nil)
		if _, err := finish(ctx, "tag the root disk of VM "+val(vm.Name), poller, err); err != nil {
			return err
		}
	}
	var attach armcompute.AttachDetachDataDisksRequest
	for _, number := range r.GetKeptDisks() {
		// The VM lists a disk even if attaching it failed.
		listed := slices.ContainsFunc(vals(storage.DataDisks), func(d armcompute.DataDisk) bool { return val(d.Lun) == *lun(number) })
		d, exists := existing[number]
		if listed && d.Holder != "" {
			continue
		}
		id := d.Raw
		if !exists {
			name := p.keptName(r, number)
			poller, err := p.disks.BeginCreateOrUpdate(ctx, p.group, name, p.keptDiskRequest(r, number), nil)
			made, err := finish(ctx, "create disk "+name, poller, err)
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
	poller, err := p.vms.BeginAttachDetachDataDisks(ctx, p.group, val(vm.Name), attach, nil)
	_, err = finish(ctx, "attach the kept disks of "+r.GetSlot(), poller, err)
	return err
}
