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

// keptName returns the name of a slot's disk, which is unique in a zone. Legacy disks, created before disks belonged to slots, are
// named after their machine. Both kinds of name end in a [provider.DiskName].
func keptName(r *provisionrv1.LaunchRequest, n int) string {
	return fmt.Sprintf("%s%s-%s", namePrefix, hash("kept", r.GetClusterId(), r.GetSlot())[:32], provider.DiskName(uint32(n), r.GetDiskSet()))
}

// keptNumber returns the number and the set in the name of a disk. Number 0 is the root disk.
func keptNumber(d *compute.Disk) (number, set uint32) {
	rest := d.Name
	if last := strings.LastIndexByte(rest, '-'); strings.HasPrefix(rest[last+1:], "v") {
		rest = rest[:max(0, last)]
	}
	return provider.ParseDiskName(d.Name[strings.LastIndexByte(rest, '-')+1:])
}

type keptDisk = driver.Disk[*compute.Disk]

func (p *Provider) diskOf(d *compute.Disk) keptDisk {
	k := keptDisk{
		ID: base(d.Zone) + "/" + d.Name, Slot: d.Labels[slotLabel], GiB: uint32(d.SizeGb), Zone: base(d.Zone), Type: base(d.Type),
		Kept: d.Labels[clusterLabel] == p.cluster && d.Labels[keptLabel] != "", Raw: d,
	}
	k.Number, k.Set = keptNumber(d)
	k.Legacy = d.Name == fmt.Sprintf("%s-%d", instanceName(d.Labels[keptLabel]), k.Number)
	k.LastUse, _ = time.Parse(time.RFC3339, cmp.Or(d.LastAttachTimestamp, d.CreationTimestamp)) // without one it ranks last
	if len(d.Users) > 0 {
		k.Holder = base(d.Users[0])
		k.Machine = "m-" + strings.TrimPrefix(k.Holder, namePrefix)
	}
	return k
}

func (p connected) ListDisks(ctx context.Context, slot string) (all []keptDisk, err error) {
	filter := "(labels." + clusterLabel + "=" + p.cluster + ") (labels." + keptLabel + ":*)"
	if slot != "" {
		filter += " (labels." + slotLabel + "=" + labelValue(slot) + ")"
	}
	listed, err := p.disksOf(ctx, filter)
	for _, d := range listed {
		k := p.diskOf(d)
		if k.Slot == labelValue(slot) {
			k.Slot = slot // a label may be cut short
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
			fresh, err := p.GetDisk(ctx, listed.ID) // lists lag
			if err != nil {
				return nil, inconclusive(err)
			}
			all[n].GiB, all[n].Holder, all[n].Machine = fresh.GiB, fresh.Holder, fresh.Machine
		}
	}
	found, err := driver.InheritDisks(ctx, p, r, all)
	sources := map[int]string{}
	for n, d := range found {
		own := d.Raw.Name == keptName(r, int(n)) && d.Raw.Labels[keptLabel] == r.GetMachineId()
		if !own || r.GetAttempt() > 1 {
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
	case absent(err, name):
		return keptDisk{}, provider.Errorf(provider.NotFound, "gce: there is no disk %s", id)
	case err != nil:
		return keptDisk{}, inconclusive(p.classify("look at disk "+name, err))
	}
	return p.diskOf(d), nil
}

func (p connected) GrowDisk(ctx context.Context, d keptDisk, gib uint32) error {
	verb := "grow disk " + d.Raw.Name
	o, err := p.api.Disks.Resize(p.project, d.Zone, d.Raw.Name, &compute.DisksResizeRequest{SizeGb: int64(gib)}).Context(ctx).Do()
	return p.finish(ctx, verb, d.Zone, o, err)
}

func (p connected) DeleteDisk(ctx context.Context, d keptDisk) error {
	verb := "delete disk " + d.Raw.Name
	o, err := p.api.Disks.Delete(p.project, d.Zone, d.Raw.Name).Context(ctx).Do()
	if absent(err, d.Raw.Name) {
		return nil
	}
	return inconclusive(p.finish(ctx, verb, d.Zone, o, err))
}
