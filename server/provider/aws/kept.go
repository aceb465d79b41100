package aws

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// maxFilterValues is how many values the filters of one call may have ("List and filter your resources", EC2 User Guide).
const maxFilterValues = 200

// noVolumesWarning is logged if a third-party EC2 server cannot list volumes.
const noVolumesWarning = "volumes that outlive their machine are not found"

// keptDisk is an EBS volume that outlives its machine. It belongs to a slot, the machine's stable identity in its pool (such as web-1),
// and is attached to each machine that fills the slot. Tags give its slot, its number among the slot's disks (from 1), and its set: a
// slot can have several sets of disks, of which a launch attaches one.
//
// A legacy disk was created for one machine, before disks belonged to slots. It has a machine tag and may lack the number tag.
type keptDisk = driver.Disk[types.Volume]

func (p *Provider) diskOf(v types.Volume) keptDisk {
	d := keptDisk{
		ID:      awssdk.ToString(v.VolumeId),
		Slot:    tag(v.Tags, provider.TagSlot),
		Zone:    awssdk.ToString(v.AvailabilityZone),
		GiB:     uint32(max(0, awssdk.ToInt32(v.Size))),
		Kept:    p.ownsTagged(v.Tags, "") && tag(v.Tags, tagKeep) != "",
		Legacy:  tag(v.Tags, provider.TagMachine) != "",
		LastUse: awssdk.ToTime(v.CreateTime),
		Raw:     v,
	}
	d.Number, d.Set = diskNumber(v)
	if a := attachment(v); a != nil {
		d.Holder = awssdk.ToString(a.InstanceId)
	}
	return d
}

// attachment returns the volume's attachment, including one that is attaching or detaching, or nil.
func attachment(v types.Volume) *types.VolumeAttachment {
	for i := range v.Attachments {
		if v.Attachments[i].State != types.VolumeAttachmentStateDetached {
			return &v.Attachments[i]
		}
	}
	return nil
}

// diskNumber returns a volume's number among its slot's disks, or 0 if unknown, and its set. For a legacy volume without the tag, the
// number is derived from the device name.
func diskNumber(v types.Volume) (number, set uint32) {
	if text := tag(v.Tags, provider.TagDisk); text != "" {
		return provider.ParseDiskName(text)
	}
	if a := attachment(v); a != nil {
		for i := range disksLimit {
			if deviceName(i) == awssdk.ToString(a.Device) {
				return uint32(i + 1), 0
			}
		}
	}
	return 0, 0
}

// listKept returns the kept disks of a slot, or of all slots if slot is "".
func (p *connected) listKept(ctx context.Context, slot string) ([]keptDisk, error) {
	filters := p.ownFilters(provider.TagSlot, slot, filter("tag-key", tagKeep))
	var all []keptDisk
	pages := ec2.NewDescribeVolumesPaginator(p.ec2, &ec2.DescribeVolumesInput{Filters: filters, MaxResults: awssdk.Int32(pageSize)})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, p.classify(ctx, "list kept disks", err)
		}
		for _, v := range page.Volumes {
			d := p.diskOf(v)
			a := attachment(v)
			inOtherSlot := slot != "" && d.Slot != slot
			switch {
			case !d.Kept || inOtherSlot:
			case v.State == types.VolumeStateDeleting || v.State == types.VolumeStateDeleted:
			case a != nil && tag(v.Tags, provider.TagDisk) == "" && awssdk.ToBool(a.DeleteOnTermination):
				// Not a kept disk. It has the keep tag only because RunInstances gives all of its volumes the same tags.
			default:
				all = append(all, d)
			}
		}
	}
	driver.SupersedeDisks(all)
	return all, nil
}

// slotDisks returns the machine's existing kept disks by number. instance is the id of its instance, or "" before the launch. A
// disk attached to another instance is a Held error.
func (p *connected) slotDisks(ctx context.Context, r *provisionrv1.LaunchRequest, instance string) (map[uint32]keptDisk, error) {
	if len(r.GetKeptDisks()) == 0 {
		return nil, nil
	}
	all, err := p.listKept(ctx, r.GetSlot())
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(d keptDisk) bool { return d.Set != r.GetDiskSet() })
	if err := p.numberLegacyDisk(ctx, r, all); err != nil {
		return nil, err
	}
	if instance == "" {
		if err := p.fillMachineIDs(ctx, all); err != nil {
			return nil, err
		}
	}
	return driver.MatchDisks(driver.NearDisks(r, all), instance, all)
}

// numberLegacyDisk numbers the single legacy volume of a slot whose machine ended before the volume was tagged. If the assignment is ambiguous
// an operator must decide, so that an empty disk never takes the place of the data.
func (p *connected) numberLegacyDisk(ctx context.Context, r *provisionrv1.LaunchRequest, all []keptDisk) error {
	var unnumbered []int
	for i, d := range all {
		// The set already has a numbered disk, so no number is inferred.
		if d.Number != 0 {
			return nil
		}
		if awssdk.ToString(d.Raw.SnapshotId) == "" && tag(d.Raw.Tags, provider.TagDisk) == "" { // a volume from a snapshot is a root disk
			unnumbered = append(unnumbered, i)
		}
	}
	switch {
	case len(unnumbered) == 0:
		return nil
	case len(unnumbered) == 1 && len(r.GetKeptDisks()) == 1:
		all[unnumbered[0]].Number = r.GetKeptDisks()[0]
		return p.tagDiskNumber(ctx, all[unnumbered[0]])
	}
	var ids []string
	for _, i := range unnumbered {
		ids = append(ids, all[i].ID)
	}
	return provider.Errorf(provider.Invalid,
		"cannot determine the disk numbers of %s for volumes %s: give each kept disk the tag %s=<number>, and the others %s=0",
		r.GetSlot(), strings.Join(ids, ", "), provider.TagDisk, provider.TagDisk)
}

// tagDiskNumber tags a volume with its disk number.
func (p *connected) tagDiskNumber(ctx context.Context, d keptDisk) error {
	_, err := p.ec2.CreateTags(ctx, &ec2.CreateTagsInput{
		Resources: []string{d.ID}, Tags: tagsOf(map[string]string{provider.TagDisk: strconv.FormatUint(uint64(d.Number), 10)}),
	})
	if err != nil {
		return provider.Errorf(provider.Unknown, "%w", p.classify(ctx, "tag disk "+d.ID, err))
	}
	return nil
}

// tagLegacyDisks tags the legacy volumes of an instance about to be terminated, while their device names still reveal their numbers.
// If a slot has two machines, the disks of the surviving one take precedence.
func (p *connected) tagLegacyDisks(ctx context.Context, i types.Instance) error {
	slot := tag(i.Tags, provider.TagSlot)
	if slot == "" || !slices.ContainsFunc(i.BlockDeviceMappings, outlivesInstance) {
		return nil
	}
	all, err := p.listKept(ctx, slot)
	if p.unimplemented(ctx, err, noVolumesWarning) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, d := range all {
		// Tag only this instance's volumes whose number is known from the device name alone.
		if d.Holder != awssdk.ToString(i.InstanceId) || d.Number == 0 || tag(d.Raw.Tags, provider.TagDisk) != "" {
			continue
		}
		sameDiskOnOtherInstance := func(o keptDisk) bool {
			number, set := diskNumber(o.Raw)
			return o.Holder != "" && o.Holder != d.Holder && number == d.Number && set == d.Set
		}
		if slices.ContainsFunc(all, sameDiskOnOtherInstance) {
			continue
		}
		if err := p.tagDiskNumber(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

func outlivesInstance(m types.InstanceBlockDeviceMapping) bool {
	return m.Ebs != nil && m.Ebs.DeleteOnTermination != nil && !*m.Ebs.DeleteOnTermination
}

// fillMachineIDs sets the Machine field of each attached disk, from the tags of the instance that it is attached to.
func (p *connected) fillMachineIDs(ctx context.Context, all []keptDisk) error {
	machineByInstance := map[string]string{}
	for _, d := range all {
		if d.Holder != "" {
			machineByInstance[d.Holder] = ""
		}
	}
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(machineByInstance)), maxFilterValues) {
		instances, err := p.instancesByID(ctx, batch...)
		if err != nil {
			return err
		}
		for _, i := range instances {
			if p.ownsTagged(i.Tags, "") {
				machineByInstance[awssdk.ToString(i.InstanceId)] = tag(i.Tags, provider.TagMachine)
			}
		}
	}
	for n, d := range all {
		all[n].Machine = machineByInstance[d.Holder]
	}
	return nil
}

func (p *connected) ListDisks(ctx context.Context, slot string) ([]keptDisk, error) {
	all, err := p.listKept(ctx, slot)
	if err != nil && !p.unimplemented(ctx, err, noVolumesWarning) {
		return nil, err
	}
	return all, p.fillMachineIDs(ctx, all)
}

func (p *connected) GetDisk(ctx context.Context, id string) (keptDisk, error) {
	if !strings.HasPrefix(id, "vol-") {
		return keptDisk{}, provider.Errorf(provider.Invalid, "%q is not the id of a volume", id)
	}
	out, err := p.ec2.DescribeVolumes(ctx, &ec2.DescribeVolumesInput{Filters: []types.Filter{filter("volume-id", escapeWildcards(id))}})
	if err != nil {
		return keptDisk{}, p.classify(ctx, "look at disk "+id, err)
	}
	at := slices.IndexFunc(out.Volumes, func(v types.Volume) bool { return awssdk.ToString(v.VolumeId) == id })
	if at < 0 {
		return keptDisk{}, provider.Errorf(provider.NotFound, "there is no volume %s", id)
	}
	return p.diskOf(out.Volumes[at]), nil
}

// GrowDisk enlarges a volume and waits until it has the new size, but not until EC2 has finished optimizing it. It returns a Held
// (retry later) error while EC2 allows no further modification (API reference, ModifyVolume).
func (p *connected) GrowDisk(ctx context.Context, d keptDisk, gib uint32) error {
	_, err := p.ec2.ModifyVolume(ctx, &ec2.ModifyVolumeInput{VolumeId: &d.ID, Size: new(int32(gib))})
	if err = p.classify(ctx, "grow disk "+d.ID, err); hasCode(err, "IncorrectModificationState", "VolumeModificationRateExceeded") {
		return provider.Errorf(provider.Held, "%w; EC2 modifies a volume four times in 24 hours at most, and one after the other", err)
	}
	if err != nil {
		return err
	}
	return provider.Await(ctx, minPoll, maxPoll, func() (bool, error) {
		latest, err := p.GetDisk(ctx, d.ID)
		return latest.GiB >= gib, err
	})
}

func (p *connected) DeleteDisk(ctx context.Context, d keptDisk) error {
	_, err := p.ec2.DeleteVolume(ctx, &ec2.DeleteVolumeInput{VolumeId: &d.ID})
	if err = p.classify(ctx, "delete disk "+d.ID, err); hasCode(err, "VolumeInUse") {
		return provider.Errorf(provider.Held, "%w", err)
	}
	return err
}
