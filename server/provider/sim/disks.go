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

// keptDisk has its cluster as Raw. Its holder counts for as long as that exists.
type keptDisk = driver.Disk[string]

// served implements driver.DiskAPI and driver.InstanceAPI within one call, which holds the cloud's lock.
type served struct{ *Provider }

// claim returns the existing disks of a launch, if it can have them and its reserved address.
func (p served) claim(r *provisionrv1.LaunchRequest) (map[uint32]keptDisk, error) {
	if address := r.GetPublicAddress(); address != "" {
		for _, i := range p.cloud.instances {
			if i.Request.GetPublicAddress() == address && i.MachineID != r.GetMachineId() {
				return nil, provider.Errorf(provider.Held, "address %s of %s is in use by machine %s", address, r.GetSlot(), i.MachineID)
			}
		}
	}
	return driver.MatchDisks(r, "", p.kept(r.GetSlot()))
}

// attach gives an instance one kept disk of its slot, which is made if there is none.
func (p served) attach(r *provisionrv1.LaunchRequest, instance string, n uint32) error {
	existing, err := p.claim(r)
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

func (p served) kept(slot string) (all []keptDisk) {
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

func (p served) ListDisks(_ context.Context, slot string) ([]keptDisk, error) {
	return p.kept(slot), nil
}

func (p served) GetDisk(ctx context.Context, id string) (keptDisk, error) {
	return driver.FindDisk(ctx, p, "", id)
}

func (p served) GrowDisk(_ context.Context, d keptDisk, gib uint32) error {
	d.GiB = gib
	p.cloud.disks[d.ID] = d
	return nil
}

func (p served) DeleteDisk(_ context.Context, d keptDisk) error {
	delete(p.cloud.disks, d.ID)
	return nil
}

func (p *Provider) keeper() provider.DiskKeeper { return driver.Disks(driver.Opened(served{p})) }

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
