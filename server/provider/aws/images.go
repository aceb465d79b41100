package aws

import (
	"context"
	"slices"
	"strings"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// imagePoll is how often an unfinished image is worth asking about. One takes minutes.
const imagePoll = 15 * time.Second

// imageAPI implements driver.ImageAPI.
//
// CreateImage has no client token, but an image's name is unique in a region, and is derived from its machine. The same call tags the
// image and its snapshots. An image is deregistered before its snapshots can be deleted; in between, those are listed by themselves.
type imageAPI struct{ *connected }

func (p *Provider) openImages(ctx context.Context) (driver.ImageAPI, error) {
	api, err := p.api(ctx)
	return imageAPI{api}, err
}

func (p *Provider) imageInput(instanceID string, request provider.Capture) *ec2.CreateImageInput {
	tags := usableLabels(request.Tags(p.config.ClusterID))
	tags[tagName] = provider.ImageName(request.MachineID)
	return &ec2.CreateImageInput{
		InstanceId: &instanceID, Name: new(tags[tagName]), NoReboot: new(true),
		TagSpecifications: []types.TagSpecification{
			{ResourceType: types.ResourceTypeImage, Tags: tagsOf(tags)}, {ResourceType: types.ResourceTypeSnapshot, Tags: tagsOf(tags)},
		},
	}
}

func (a imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	found, err := a.describe(ctx, request.MachineID)
	if err != nil {
		return none, err
	}
	if !slices.ContainsFunc(found, func(i types.Instance) bool {
		return awssdk.ToString(i.InstanceId) == request.ProviderID && i.State != nil && i.State.Name == types.InstanceStateNameStopped
	}) {
		return none, driver.ErrNotOff
	}
	in := a.imageInput(request.ProviderID, request)
	if _, err = a.ec2.CreateImage(ctx, in); hasCode(err, "InvalidAMIName.Duplicate") {
		return none, nil
	}
	// This call may not see the instance yet.
	return none, provider.Reclassify(a.classify(ctx, "create image "+*in.Name, err), provider.Unknown, provider.NotFound)
}

// List returns the images. If no machine is named, it adds the snapshots of machines that have none.
func (a imageAPI) List(ctx context.Context, machineID string) ([]driver.Image, error) {
	if machineID != "" {
		return a.images(ctx, a.clusterFilter(), filter("name", provider.ImageName(machineID)))
	}
	// Snapshots come first, so that those of an image that is begun meanwhile do not look lost.
	snapshots, err := a.snapshots(ctx, a.clusterFilter())
	if err != nil {
		return nil, err
	}
	images, err := a.images(ctx, a.clusterFilter())
	if err != nil {
		return nil, err
	}
	all := slices.Clone(images)
	for _, snapshot := range snapshots {
		lost := a.partOf(snapshot)
		if !slices.ContainsFunc(images, func(i driver.Image) bool { return i.Name == lost.Name }) {
			all = append(all, lost)
		}
	}
	return all, nil
}

// Get returns an image, a snapshot that List has shown, or one that a deregistered image has left.
func (a imageAPI) Get(ctx context.Context, id string) (none driver.Image, _ error) {
	by := filter("snapshot-id", id)
	if !isSnapshot(id) {
		// Without an owner, so that another account's image is refused and does not count as absent.
		out, err := a.ec2.DescribeImages(ctx, &ec2.DescribeImagesInput{ImageIds: []string{id}})
		if err == nil {
			for _, i := range registered(out.Images) {
				if i.ID == id {
					return i, nil
				}
			}
		} else if !hasCode(err, "InvalidAMIID.NotFound", "InvalidAMIID.Unavailable") {
			return none, provider.Uncertain(a.classify(ctx, "find image "+id, err))
		}
		by = a.clusterFilter()
	}
	snapshots, err := a.snapshots(ctx, by)
	if err != nil {
		return none, err
	}
	for _, snapshot := range snapshots {
		// Only "Created by CreateImage(INSTANCE) for IMAGE" still names a deregistered image.
		part, describes := a.partOf(snapshot), slices.Contains(strings.Fields(awssdk.ToString(snapshot.Description)), id)
		if part.ID == id || part.Name != "" && describes {
			return part, nil
		}
	}
	return none, provider.Errorf(provider.NotFound, "there is no image %s", id)
}

// Delete deletes an image and all snapshots of its machine.
func (a imageAPI) Delete(ctx context.Context, image driver.Image) error {
	snapshots, err := a.snapshots(ctx, a.clusterFilter())
	if err != nil {
		return err
	}
	if isSnapshot(image.ID) {
		err = a.deleteSnapshot(ctx, image.ID)
	} else {
		err = a.deregister(ctx, image.ID)
	}
	for _, snapshot := range snapshots {
		if part := a.partOf(snapshot); err == nil && part.Name == image.Name && part.ID != image.ID {
			err = a.deleteSnapshot(ctx, part.ID)
		}
	}
	return err
}

func isSnapshot(id string) bool { return strings.HasPrefix(id, "snap-") }

func (a imageAPI) deregister(ctx context.Context, id string) error {
	_, err := a.ec2.DeregisterImage(ctx, &ec2.DeregisterImageInput{ImageId: &id})
	if hasCode(err, "InvalidAMIID.NotFound", "InvalidAMIID.Unavailable") {
		return nil
	}
	return provider.Uncertain(a.classify(ctx, "deregister image "+id, err))
}

func (a imageAPI) deleteSnapshot(ctx context.Context, id string) error {
	switch _, err := a.ec2.DeleteSnapshot(ctx, &ec2.DeleteSnapshotInput{SnapshotId: &id}); {
	case hasCode(err, "InvalidSnapshot.NotFound"):
		return nil
	case hasCode(err, "InvalidSnapshot.InUse"):
		return provider.Unfinished(imagePoll, "snapshot %s still belongs to an image", id)
	default:
		return provider.Uncertain(a.classify(ctx, "delete snapshot "+id, err))
	}
}

// registered describes the images that are not deregistered.
func registered(images []types.Image) (all []driver.Image) {
	for _, i := range images {
		image := driver.Image{
			ID: awssdk.ToString(i.ImageId), Name: awssdk.ToString(i.Name), Tags: tagMap(i.Tags), Status: string(i.State),
			Ready: i.State == types.ImageStateAvailable, Busy: i.State == types.ImageStatePending || i.State == types.ImageStateTransient,
		}
		image.Created, _ = time.Parse(time.RFC3339, awssdk.ToString(i.CreationDate)) // zero if unknown
		if i.StateReason != nil {
			image.Status = awssdk.ToString(i.StateReason.Message)
		}
		for _, m := range i.BlockDeviceMappings {
			if m.Ebs != nil {
				image.Bytes += int64(awssdk.ToInt32(m.Ebs.VolumeSize)) << 30
			}
		}
		if i.State != types.ImageStateDeregistered {
			all = append(all, image)
		}
	}
	return all
}

// partOf describes a snapshot. If it was made for an image of the cluster, it has that image's name.
func (a imageAPI) partOf(snapshot types.Snapshot) driver.Image {
	part := driver.Image{
		ID: awssdk.ToString(snapshot.SnapshotId), Tags: tagMap(snapshot.Tags),
		Created: awssdk.ToTime(snapshot.StartTime), Bytes: int64(awssdk.ToInt32(snapshot.VolumeSize)) << 30,
	}
	// A user's copy may have the tags.
	copied := strings.HasPrefix(awssdk.ToString(snapshot.Description), "[Copied")
	if machine := part.Tags[provider.TagBaker]; machine != "" && part.Tags[provider.TagCluster] == a.config.ClusterID && !copied {
		part.Name = provider.ImageName(machine)
	}
	return part
}

func (a imageAPI) images(ctx context.Context, by ...types.Filter) (all []driver.Image, _ error) {
	in := &ec2.DescribeImagesInput{Owners: []string{"self"}, Filters: by, MaxResults: new(int32(pageSize))}
	for pages := ec2.NewDescribeImagesPaginator(a.ec2, in); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, provider.Uncertain(a.classify(ctx, "list baked images", err))
		}
		all = append(all, registered(page.Images)...)
	}
	return all, nil
}

func (a imageAPI) snapshots(ctx context.Context, by types.Filter) (all []types.Snapshot, _ error) {
	in := &ec2.DescribeSnapshotsInput{OwnerIds: []string{"self"}, Filters: []types.Filter{by}, MaxResults: new(int32(pageSize))}
	for pages := ec2.NewDescribeSnapshotsPaginator(a.ec2, in); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, provider.Uncertain(a.classify(ctx, "list the snapshots of baked images", err))
		}
		all = append(all, page.Snapshots...)
	}
	return all, nil
}

func tagMap(tags []types.Tag) map[string]string {
	all := map[string]string{}
	for _, t := range tags {
		all[awssdk.ToString(t.Key)] = awssdk.ToString(t.Value)
	}
	return all
}
