package qemu

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

// keptDir contains the kept disks, which belong to a slot and outlive its machines. Each is stored as disks/SLOT/NAME.qcow2, where NAME
// is a [provider.DiskName]. Attachments are not recorded: a disk is attached to the slot's existing machine whose launch request lists
// it.
const keptDir = "disks"

const keptSuffix = ".qcow2"

func (p *Provider) keptPath(slot string, number, set uint32) string {
	return filepath.Join(p.config.DataDir, keptDir, slot, provider.DiskName(number, set)+keptSuffix)
}

// lockSlot serializes access to a slot's disks. The dot keeps the lock's name distinct from machine ids.
func (p *Provider) lockSlot(ctx context.Context, slot string) (*files.Lock, error) {
	return p.Machines.Lock(ctx, slot+".disks")
}

// attachedMachine returns the ID of the machine that a kept disk is attached to, or "".
func (p *Provider) attachedMachine(slot string, number, set uint32) (string, error) {
	ids, err := p.Machines.IDs()
	if err != nil {
		return "", err
	}
	for _, id := range ids {
		request, err := p.Machines.Request(id)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return "", err
		}
		if request.GetSlot() == slot && request.GetDiskSet() == set && slices.Contains(request.GetKeptDisks(), number) {
			return id, nil
		}
	}
	return "", nil
}

// keptDisk describes a disk to package driver. Raw is the path of its file.
type keptDisk = driver.Disk[string]

// diskAPI implements driver.DiskAPI. Changes need the slot's lock.
type diskAPI struct{ *Provider }

// ensure creates or grows a launch's kept disks.
func (p diskAPI) ensure(ctx context.Context, r *provisionrv1.LaunchRequest) error {
	var existing, missing []keptDisk
	for _, n := range r.GetKeptDisks() {
		switch d, err := p.GetDisk(ctx, r.GetSlot()+"/"+provider.DiskName(n, r.GetDiskSet())); {
		case provider.KindOf(err) == provider.NotFound:
			missing = append(missing, d)
		case err != nil:
			return err
		default:
			existing = append(existing, d)
		}
	}
	if _, err := driver.InheritDisks(ctx, p, r, existing); err != nil {
		return err
	}
	for _, d := range missing {
		if err := createKeptDisk(ctx, d.Raw, int64(r.GetHardware().GetDisks()[d.Number-1].GetSizeGib())<<30); err != nil {
			return fmt.Errorf("disk %s: %w", d.ID, err)
		}
	}
	return nil
}

// createKeptDisk creates an empty disk, after removing the temporary files of an interrupted attempt.
func createKeptDisk(ctx context.Context, path string, size int64) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := files.RemoveMatching(path + ".*"); err != nil {
		return err
	}
	if err := createDisk(ctx, path, size); err != nil {
		return err
	}
	return files.Sync(filepath.Dir(path))
}

func (p diskAPI) ListDisks(ctx context.Context, slot string) (all []keptDisk, err error) {
	names, err := fs.Glob(os.DirFS(filepath.Join(p.config.DataDir, keptDir)), cmp.Or(slot, "*")+"/*"+keptSuffix)
	for _, name := range names {
		d, err := p.GetDisk(ctx, strings.TrimSuffix(name, keptSuffix))
		if provider.KindOf(err) == provider.NotFound {
			continue // deleted meanwhile
		}
		if err != nil {
			return nil, err
		}
		all = append(all, d)
	}
	return all, err
}

// GetDisk returns the disk with an ID such as db-1/1. Even with a NotFound error, the result has the disk's identity and path.
func (p diskAPI) GetDisk(ctx context.Context, id string) (d keptDisk, err error) {
	slot, name, _ := strings.Cut(id, "/")
	number, set := provider.ParseDiskName(name)
	if provider.DiskName(number, set) != name || !host.ValidID(slot) {
		return d, nil
	}
	d = keptDisk{ID: id, Slot: slot, Number: number, Set: set, Kept: true, Raw: p.keptPath(slot, number, set)}
	size, err := image.Size(ctx, d.Raw)
	if errors.Is(err, fs.ErrNotExist) {
		return d, provider.Errorf(provider.NotFound, "there is no disk %s", id)
	}
	if err != nil {
		return d, host.Unknown("cannot read disk "+id+": %w", err)
	}
	d.Machine, err = p.attachedMachine(slot, number, set)
	d.Holder, d.GiB = d.Machine, uint32(size>>30)
	return d, err
}

func (p diskAPI) GrowDisk(ctx context.Context, d keptDisk, gib uint32) error {
	size := int64(gib) << 30
	if d.Machine == "" {
		_, err := image.Run(ctx, "qemu-img", "resize", "-q", "-f", "qcow2", d.Raw, fmt.Sprint(size))
		return err
	}
	r, _, err := p.readRecord(d.Machine)
	if err != nil {
		return err
	}
	if r.Machine.onNVMe(d.Number) {
		return provider.Errorf(provider.Invalid, "an earlier release attached it by NVMe, which QEMU cannot resize: replace the machine")
	}
	return p.sendCommand(ctx, d.Machine, "block_resize", map[string]any{"node-name": dataNode(d.Number), "size": size})
}

func (diskAPI) DeleteDisk(_ context.Context, d keptDisk) error {
	err := os.Remove(d.Raw)
	_ = os.Remove(filepath.Dir(d.Raw)) // fails if the slot has other disks
	return err
}

// withSlotLock calls f under the lock of a disk's slot. verb describes f in error messages.
func (p *Provider) withSlotLock(ctx context.Context, verb, id string, f func() error) error {
	if slot, _, ok := strings.Cut(id, "/"); ok && host.ValidID(slot) {
		lock, err := p.lockSlot(ctx, slot)
		if err != nil {
			return host.Unknown("cannot lock the disks of "+slot+": %w", err)
		}
		defer lock.Release()
	}
	if err := f(); err != nil {
		return provider.Errorf(provider.KindOf(err), "cannot %s disk %s: %w", verb, id, err)
	}
	return nil
}

// GrowKeptDisk implements provider.DiskKeeper.
func (p *Provider) GrowKeptDisk(ctx context.Context, id string, gib uint32) error {
	return p.withSlotLock(ctx, "grow", id, func() error { return p.DiskKeeper.GrowKeptDisk(ctx, id, gib) })
}

// DeleteKeptDisk implements provider.DiskKeeper.
func (p *Provider) DeleteKeptDisk(ctx context.Context, id string) error {
	return p.withSlotLock(ctx, "delete", id, func() error { return p.DiskKeeper.DeleteKeptDisk(ctx, id) })
}
