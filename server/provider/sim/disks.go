package sim

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// keptDisk is a disk that belongs to a slot and outlives its machines. Raw is the ID of its cluster. The stored Holder is ignored once
// that instance is deleted.
type keptDisk = driver.Disk[string]

// lockedAPI implements driver.DiskAPI and driver.InstanceAPI directly on the cloud's state. It must be used inside Provider.call, which
// holds the cloud's lock.
type lockedAPI struct{ *Provider }

// checkAvailable returns the existing kept disks of a launch. It fails if the launch cannot use those disks or its reserved public
// address.
func (p lockedAPI) checkAvailable(r *provisionrv1.LaunchRequest) (map[uint32]keptDisk, error) {
	if address := r.GetPublicAddress(); address != "" {
		for _, i := range p.cloud.instances {
			if i.Request.GetPublicAddress() == address && i.MachineID != r.GetMachineId() {
				return nil, provider.Errorf(provider.Held, "address %s of %s is in use by machine %s", address, r.GetSlot(), i.MachineID)
			}
		}
	}
	return driver.MatchDisks(r, "", p.slotDisks(r.GetSlot()))
}

// attach attaches the slot's kept disk number n to an instance, creating the disk if needed.
func (p lockedAPI) attach(r *provisionrv1.LaunchRequest, instance string, n uint32) error {
	existing, err := p.checkAvailable(r)
	if err != nil {
		return err
	}
	c, i := p.cloud, p.cloud.instances[instance]
	if i == nil {
		return provider.Errorf(provider.Unknown, "there is no instance %s any more", instance)
	}
	d, exists := existing[n]
	switch zone := i.Request.GetChoice().GetZone(); {
	case !exists:
		c.serial++
		d = keptDisk{
			ID: fmt.Sprintf("disk-%08d", c.serial), Slot: r.GetSlot(), Number: n, Set: r.GetDiskSet(), Zone: zone, Kept: true, Raw: p.cluster,
		}
	case d.Zone != zone:
		return provider.Errorf(provider.Invalid, "disk %s is in zone %q, instance %s in %q", d.ID, d.Zone, instance, zone)
	}
	d.Holder, d.Machine = instance, i.MachineID
	d.GiB = max(d.GiB, r.GetHardware().GetDisks()[n-1].GetSizeGib())
	c.disks[d.ID] = d
	return nil
}

// slotDisks returns the cluster's kept disks of a slot, or of all slots for "".
func (p lockedAPI) slotDisks(slot string) (all []keptDisk) {
	for _, d := range p.cloud.disks {
		if p.cloud.instances[d.Holder] == nil {
			d.Holder, d.Machine = "", ""
		}
		if d.Raw == p.cluster && (slot == "" || d.Slot == slot) {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b keptDisk) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

func (p lockedAPI) ListDisks(_ context.Context, slot string) ([]keptDisk, error) {
	return p.slotDisks(slot), nil
}

func (p lockedAPI) GetDisk(ctx context.Context, id string) (keptDisk, error) {
	return driver.FindDisk(ctx, p, "", id)
}

func (p lockedAPI) GrowDisk(_ context.Context, d keptDisk, gib uint32) error {
	d.GiB = gib
	p.cloud.disks[d.ID] = d
	return nil
}

func (p lockedAPI) DeleteDisk(_ context.Context, d keptDisk) error {
	delete(p.cloud.disks, d.ID)
	return nil
}

func (p *Provider) keeper() provider.DiskKeeper { return driver.Disks(driver.Opened(lockedAPI{p})) }

// KeptDisks implements provider.DiskKeeper.
func (p *Provider) KeptDisks(ctx context.Context, slot string) ([]*provisionrv1.KeptDisk, error) {
	return query(ctx, p, opDisks, "", func() ([]*provisionrv1.KeptDisk, error) { return p.keeper().KeptDisks(ctx, slot) })
}

// GrowKeptDisk implements provider.DiskKeeper.
func (p *Provider) GrowKeptDisk(ctx context.Context, id string, gib uint32) error {
	return p.call(ctx, opGrowDisk, "", func() error { return p.keeper().GrowKeptDisk(ctx, id, gib) })
}

// DeleteKeptDisk implements provider.DiskKeeper.
func (p *Provider) DeleteKeptDisk(ctx context.Context, id string) error {
	return p.call(ctx, opDeleteDisk, "", func() error { return p.keeper().DeleteKeptDisk(ctx, id) })
}
