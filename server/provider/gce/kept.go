package gce

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// keptDiskName returns the name of a slot's nth disk, which is unique in a zone. Legacy disks, created before disks belonged to slots,
// are named after their machine instead. Both kinds of name end in a [provider.DiskName].
func keptDiskName(r *provisionrv1.LaunchRequest, n int) string {
	return fmt.Sprintf("%s%s-%s", namePrefix, hash("kept", r.GetClusterId(), r.GetSlot())[:32], provider.DiskName(uint32(n), r.GetDiskSet()))
}

// parseDiskNumber returns the disk number and the set at the end of a disk's name. For example, "pv-HASH-2" is disk 2 of set 0, and
// "pv-HASH-2-v1" is disk 2 of set 1. Number 0 is the root disk.
func parseDiskNumber(d *compute.Disk) (number, set uint32) {
	withoutSet := d.Name
	if last := strings.LastIndexByte(withoutSet, '-'); strings.HasPrefix(withoutSet[last+1:], "v") {
		withoutSet = withoutSet[:max(0, last)]
	}
	return provider.ParseDiskName(d.Name[strings.LastIndexByte(withoutSet, '-')+1:])
}

// keptDisk is a persistent disk that outlives its machine. It belongs to a slot, the machine's stable identity in its pool (such as
// web-1), and is attached to each machine that fills the slot. A slot can have several sets of disks, of which a launch attaches one.
type keptDisk = driver.Disk[*compute.Disk]

func (p *Provider) diskOf(d *compute.Disk) keptDisk {
	k := keptDisk{
		ID: baseName(d.Zone) + "/" + d.Name, Slot: d.Labels[slotLabel], GiB: uint32(d.SizeGb), Zone: baseName(d.Zone), Type: baseName(d.Type),
		Kept: d.Labels[clusterLabel] == p.cluster && d.Labels[keptLabel] != "", Raw: d,
	}
	k.Number, k.Set = parseDiskNumber(d)
	k.Legacy = d.Name == fmt.Sprintf("%s-%d", instanceName(d.Labels[keptLabel]), k.Number)
	k.LastUse, _ = time.Parse(time.RFC3339, cmp.Or(d.LastAttachTimestamp, d.CreationTimestamp)) // zero if unknown, which ranks last
	if len(d.Users) > 0 {
		k.Holder = baseName(d.Users[0])
		k.Machine = "m-" + strings.TrimPrefix(k.Holder, namePrefix)
	}
	return k
}

// ListDisks implements driver.DiskAPI. It returns the kept disks of a slot, or of all slots if slot is "".
func (p connected) ListDisks(ctx context.Context, slot string) (all []keptDisk, err error) {
	filter := "(labels." + clusterLabel + "=" + p.cluster + ") (labels." + keptLabel + ":*)"
	if slot != "" {
		filter += " (labels." + slotLabel + "=" + labelValue(slot) + ")"
	}
	listed, err := p.disksOf(ctx, filter)
	for _, d := range listed {
		k := p.diskOf(d)
		if k.Slot == labelValue(slot) {
			k.Slot = slot // the label value may be truncated
		}
		if k.Kept {
			all = append(all, k)
		}
	}
	driver.SupersedeDisks(all)
	return all, err
}

// prepareKeptDisks returns the URLs of the slot's existing disks by number, and grows those that are too small. It omits disks created by
// this same attempt, so that a retry sends an identical request.
func (p connected) prepareKeptDisks(ctx context.Context, r *provisionrv1.LaunchRequest) (map[int]string, error) {
	if len(r.GetKeptDisks()) == 0 {
		return nil, nil
	}
	all, err := p.ListDisks(ctx, r.GetSlot())
	if err != nil {
		return nil, err
	}
	for n, listed := range all {
		if listed.WantedBy(r) {
			fresh, err := p.GetDisk(ctx, listed.ID) // the listing may be stale
			if err != nil {
				return nil, inconclusive(err)
			}
			all[n].GiB, all[n].Holder, all[n].Machine = fresh.GiB, fresh.Holder, fresh.Machine
		}
	}
	found, err := driver.InheritDisks(ctx, p, r, all)
	sources := map[int]string{}
	for n, d := range found {
		createdForThisMachine := d.Raw.Name == keptDiskName(r, int(n)) && d.Raw.Labels[keptLabel] == r.GetMachineId()
		if !createdForThisMachine || r.GetAttempt() > 1 {
			sources[int(n)] = "zones/" + d.Zone + "/disks/" + d.Raw.Name
		}
	}
	return sources, err
}

func (p connected) GetDisk(ctx context.Context, id string) (keptDisk, error) {
	zone, name, ok := splitID(id)
	if !ok || !p.inRegion(zone) {
		return keptDisk{}, provider.Errorf(provider.Invalid, "gce: %q is not a disk in region %s", id, p.region)
	}
	d, err := p.api.Disks.Get(p.project, zone, name).Context(ctx).Do()
	switch {
	case isNotFound(err, name):
		return keptDisk{}, provider.Errorf(provider.NotFound, "gce: there is no disk %s", id)
	case err != nil:
		return keptDisk{}, inconclusive(p.classify("look at disk "+name, err))
	}
	return p.diskOf(d), nil
}

func (p connected) GrowDisk(ctx context.Context, d keptDisk, gib uint32) error {
	verb := "grow disk " + d.Raw.Name
	o, err := p.api.Disks.Resize(p.project, d.Zone, d.Raw.Name, &compute.DisksResizeRequest{SizeGb: int64(gib)}).Context(ctx).Do()
	return p.awaitSuccess(ctx, verb, d.Zone, o, err)
}

func (p connected) DeleteDisk(ctx context.Context, d keptDisk) error {
	verb := "delete disk " + d.Raw.Name
	o, err := p.api.Disks.Delete(p.project, d.Zone, d.Raw.Name).Context(ctx).Do()
	if isNotFound(err, d.Raw.Name) {
		return nil
	}
	return inconclusive(p.awaitSuccess(ctx, verb, d.Zone, o, err))
}
