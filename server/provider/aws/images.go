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

// imagePoll is the polling interval for an image that is being created, which takes minutes.
const imagePoll = 15 * time.Second

// imageAPI implements driver.ImageAPI. It creates, lists and deletes baked images: AMIs that the cluster captures from its own
// machines.
//
// CreateImage has no client token, but it is safe to retry because the image's name is derived from the machine ID and must be unique
// in the region. The same call tags the image and its snapshots. An image must be deregistered before its snapshots can be deleted.
// Between the two steps, each snapshot is listed as an image of its own, so that an interrupted deletion can be completed.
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

// Begin starts creating an AMI from a stopped instance, unless an earlier call has done so. It always returns the zero Image, because
// an AMI is never ready at once.
func (a imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	found, err := a.clusterInstances(ctx, request.MachineID)
	if err != nil {
		return none, err
	}
	isStoppedSource := func(i types.Instance) bool {
		return awssdk.ToString(i.InstanceId) == request.ProviderID && i.State != nil && i.State.Name == types.InstanceStateNameStopped
	}
	if !slices.ContainsFunc(found, isStoppedSource) {
		return none, driver.ErrNotOff
	}
	in := a.imageInput(request.ProviderID, request)
	if _, err = a.ec2.CreateImage(ctx, in); hasCode(err, "InvalidAMIName.Duplicate") {
		return none, nil
	}
	// Convert NotFound to Unknown, because the instance may not be visible to CreateImage yet.
	return none, provider.Reclassify(a.classify(ctx, "create image "+*in.Name, err), provider.Unknown, provider.NotFound)
}

// List returns the image captured from a machine. If machineID is "", it returns all of the cluster's images, and the orphaned
// snapshots whose image does not exist.
func (a imageAPI) List(ctx context.Context, machineID string) ([]driver.Image, error) {
	if machineID != "" {
		return a.listImages(ctx, a.clusterFilter(), filter("name", provider.ImageName(machineID)))
	}
	// List snapshots first, so that the snapshots of an image created between the two calls do not look orphaned.
	snapshots, err := a.listSnapshots(ctx, a.clusterFilter())
	if err != nil {
		return nil, err
	}
	images, err := a.listImages(ctx, a.clusterFilter())
	if err != nil {
		return nil, err
	}
	all := slices.Clone(images)
	for _, snapshot := range snapshots {
		candidate := a.snapshotAsImage(snapshot)
		if !slices.ContainsFunc(images, func(i driver.Image) bool { return i.Name == candidate.Name }) {
			all = append(all, candidate)
		}
	}
	return all, nil
}

// Get returns the image or snapshot with the given ID. For the ID of a deregistered image, it returns one of that image's remaining
// snapshots.
func (a imageAPI) Get(ctx context.Context, id string) (none driver.Image, _ error) {
	snapshotFilter := filter("snapshot-id", id)
	if !isSnapshot(id) {
		// Do not filter by owner, so that the caller rejects another account's image instead of treating it as absent.
		out, err := a.ec2.DescribeImages(ctx, &ec2.DescribeImagesInput{ImageIds: []string{id}})
		if err == nil {
			for _, i := range registeredImages(out.Images) {
				if i.ID == id {
					return i, nil
				}
			}
		} else if !hasCode(err, "InvalidAMIID.NotFound", "InvalidAMIID.Unavailable") {
			return none, provider.Uncertain(a.classify(ctx, "find image "+id, err))
		}
		snapshotFilter = a.clusterFilter()
	}
	snapshots, err := a.listSnapshots(ctx, snapshotFilter)
	if err != nil {
		return none, err
	}
	for _, snapshot := range snapshots {
		candidate := a.snapshotAsImage(snapshot)
		// A snapshot's description, "Created by CreateImage(INSTANCE) for IMAGE", is its only link to a deregistered image's ID.
		mentionsID := slices.Contains(strings.Fields(awssdk.ToString(snapshot.Description)), id)
		leftByImage := candidate.Name != "" && mentionsID
		if candidate.ID == id || leftByImage {
			return candidate, nil
		}
	}
	return none, provider.Errorf(provider.NotFound, "there is no image %s", id)
}

// Delete deletes an image or an orphaned snapshot, and all other snapshots that were captured from the same machine.
func (a imageAPI) Delete(ctx context.Context, image driver.Image) error {
	snapshots, err := a.listSnapshots(ctx, a.clusterFilter())
	if err != nil {
		return err
	}
	if isSnapshot(image.ID) {
		err = a.deleteSnapshot(ctx, image.ID)
	} else {
		err = a.deregister(ctx, image.ID)
	}
	for _, snapshot := range snapshots {
		if other := a.snapshotAsImage(snapshot); err == nil && other.Name == image.Name && other.ID != image.ID {
			err = a.deleteSnapshot(ctx, other.ID)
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

// registeredImages converts AMIs to driver.Image values, skipping deregistered AMIs.
func registeredImages(images []types.Image) (all []driver.Image) {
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

// snapshotAsImage converts a snapshot to a driver.Image. If the snapshot was created for one of the cluster's images, Name is that
// image's name; otherwise it is empty.
func (a imageAPI) snapshotAsImage(snapshot types.Snapshot) driver.Image {
	converted := driver.Image{
		ID: awssdk.ToString(snapshot.SnapshotId), Tags: tagMap(snapshot.Tags),
		Created: awssdk.ToTime(snapshot.StartTime), Bytes: int64(awssdk.ToInt32(snapshot.VolumeSize)) << 30,
	}
	// A copy that a user made may have the same tags, but does not belong to the image.
	copied := strings.HasPrefix(awssdk.ToString(snapshot.Description), "[Copied")
	if machine := converted.Tags[provider.TagBaker]; machine != "" && converted.Tags[provider.TagCluster] == a.config.ClusterID && !copied {
		converted.Name = provider.ImageName(machine)
	}
	return converted
}

func (a imageAPI) listImages(ctx context.Context, by ...types.Filter) (all []driver.Image, _ error) {
	in := &ec2.DescribeImagesInput{Owners: []string{"self"}, Filters: by, MaxResults: new(int32(pageSize))}
	for pages := ec2.NewDescribeImagesPaginator(a.ec2, in); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, provider.Uncertain(a.classify(ctx, "list baked images", err))
		}
		all = append(all, registeredImages(page.Images)...)
	}
	return all, nil
}

func (a imageAPI) listSnapshots(ctx context.Context, by types.Filter) (all []types.Snapshot, _ error) {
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
