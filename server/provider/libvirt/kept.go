package main

import (
	"context"
	"path"

	"github.com/digitalocean/go-libvirt"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// KeptDisks implements provider.DiskKeeper. A kept disk is a volume that belongs to a slot and outlives the slot's machines. Package
// driver has the logic, and calls the session's ListDisks, GetDisk, GrowDisk and DeleteDisk.
func (p *hypervisor) KeptDisks(ctx context.Context, slot string) (all []*provisionrv1.KeptDisk, err error) {
	err = p.withSession(ctx, func(s *session) error {
		all, err = s.keeper().KeptDisks(ctx, slot)
		return err
	})
	return all, err
}

func (p *hypervisor) GrowKeptDisk(ctx context.Context, id string, sizeGib uint32) error {
	return p.withSession(ctx, func(s *session) error { return s.keeper().GrowKeptDisk(ctx, id, sizeGib) })
}

func (p *hypervisor) DeleteKeptDisk(ctx context.Context, id string) error {
	return p.withSession(ctx, func(s *session) error { return s.keeper().DeleteKeptDisk(ctx, id) })
}

func (s *session) keeper() provider.DiskKeeper { return driver.Disks(driver.Opened(s)) }

// keptDisk describes a volume to package driver. Raw is the domain that the volume is attached to, or nil.
type keptDisk = driver.Disk[*domain]

// diskOf describes a volume, which need not exist, without its size.
func (s *session) diskOf(name string, domains []*domain) keptDisk {
	d := keptDisk{ID: name, Raw: s.domainUsing(domains, name)}
	d.Slot, d.Number, d.Set = s.slotOf(name)
	d.Kept = d.Slot != ""
	if d.Raw != nil {
		d.Holder, d.Machine = d.Raw.handle.Name, d.Raw.machine
	}
	return d
}

func (s *session) ListDisks(_ context.Context, slot string) (all []keptDisk, err error) {
	volumes, err := s.volumes()
	if err != nil {
		return nil, err
	}
	domains, err := s.domains()
	if err != nil {
		return nil, err
	}
	for _, name := range volumes {
		diskSlot, _, _ := s.slotOf(name)
		inOtherSlot := slot != "" && diskSlot != slot
		if diskSlot == "" || inOtherSlot {
			continue
		}
		_, size, _, err := s.api.StorageVolGetInfo(s.handle(name))
		if hasCode(err, libvirt.ErrNoStorageVol) {
			continue
		} else if err != nil {
			return nil, err
		}
		d := s.diskOf(name, domains)
		d.GiB = uint32(size / gib)
		all = append(all, d)
	}
	return all, nil
}

// GetDisk returns the disk without its size. GrowDisk reads the current size from the domain instead.
func (s *session) GetDisk(_ context.Context, id string) (keptDisk, error) {
	domains, err := s.domains()
	return s.diskOf(id, domains), err
}

func (s *session) GrowDisk(_ context.Context, d keptDisk, sizeGib uint32) error {
	if d.Holder == "" {
		return invalid("no domain has disk %s", d.ID)
	}
	file, size := path.Join(s.dir, d.ID), uint64(sizeGib)*gib
	// Check the size first, because DomainBlockResize would shrink a larger disk.
	if _, present, _, err := s.api.DomainGetBlockInfo(d.Raw.handle, file, 0); err != nil || present >= size {
		return err
	}
	return s.api.DomainBlockResize(d.Raw.handle, file, size, libvirt.DomainBlockResizeBytes)
}

func (s *session) DeleteDisk(ctx context.Context, d keptDisk) error { return s.delete(ctx, d.ID) }
