// Package ami makes, lists and deletes the baked images of one cluster in one region of EC2.
//
// CreateImage has no client token, but an image's name is unique in a region, and is derived from its machine. The same call tags the
// image and its snapshots. An image is deregistered before its snapshots can be deleted; in between, those are listed by themselves.
package ami

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/smithy-go"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// Poll is how often an unfinished image is worth asking about. One takes minutes.
const Poll = 15 * time.Second

const pageSize = 1000

// Store is the images of a cluster. All fields are required.
type Store struct {
	EC2     *ec2.Client
	Cluster string
	// Classify converts an error of the SDK to a provider error, and keeps nil. doing completes "cannot".
	Classify func(ctx context.Context, doing string, err error) error
}

// Input returns the request for an image of a stopped instance.
func Input(instanceID, machineID string, tags []types.Tag) *ec2.CreateImageInput {
	return &ec2.CreateImageInput{
		InstanceId: &instanceID, Name: new(provider.ImageName(machineID)), NoReboot: new(true),
		TagSpecifications: []types.TagSpecification{
			{ResourceType: types.ResourceTypeImage, Tags: tags}, {ResourceType: types.ResourceTypeSnapshot, Tags: tags},
		},
	}
}

// Create starts an image, unless an earlier call has.
func (s Store) Create(ctx context.Context, in *ec2.CreateImageInput) error {
	if _, err := s.EC2.CreateImage(ctx, in); err != nil && !hasCode(err, "InvalidAMIName.Duplicate") {
		// This call may not see the instance yet.
		return provider.Reclassify(s.Classify(ctx, "create image "+*in.Name, err), provider.Unknown, provider.NotFound)
	}
	return nil
}

// List returns the images. If no machine is named, it adds the snapshots of machines that have none.
func (s Store) List(ctx context.Context, machineID string) ([]driver.Image, error) {
	if machineID != "" {
		return s.images(ctx, s.ofCluster(), filter("name", provider.ImageName(machineID)))
	}
	// Snapshots come first, so that those of an image that is begun meanwhile do not look lost.
	snapshots, err := s.snapshots(ctx, s.ofCluster())
	if err != nil {
		return nil, err
	}
	images, err := s.images(ctx, s.ofCluster())
	if err != nil {
		return nil, err
	}
	all := slices.Clone(images)
	for _, snapshot := range snapshots {
		lost := s.partOf(snapshot)
		if !slices.ContainsFunc(images, func(i driver.Image) bool { return i.Name == lost.Name }) {
			all = append(all, lost)
		}
	}
	return all, nil
}

// Get returns an image, a snapshot that List has shown, or one that a deregistered image has left.
func (s Store) Get(ctx context.Context, id string) (none driver.Image, _ error) {
	by := filter("snapshot-id", id)
	if !isSnapshot(id) {
		// Without an owner, so that another account's image is refused and does not count as absent.
		out, err := s.EC2.DescribeImages(ctx, &ec2.DescribeImagesInput{ImageIds: []string{id}})
		if err == nil {
			for _, i := range registered(out.Images) {
				if i.ID == id {
					return i, nil
				}
			}
		} else if !hasCode(err, "InvalidAMIID.NotFound", "InvalidAMIID.Unavailable") {
			return none, provider.Uncertain(s.Classify(ctx, "find image "+id, err))
		}
		by = s.ofCluster()
	}
	snapshots, err := s.snapshots(ctx, by)
	if err != nil {
		return none, err
	}
	for _, snapshot := range snapshots {
		// Only "Created by CreateImage(INSTANCE) for IMAGE" still names a deregistered image.
		part, describes := s.partOf(snapshot), slices.Contains(strings.Fields(awssdk.ToString(snapshot.Description)), id)
		if part.ID == id || part.Name != "" && describes {
			return part, nil
		}
	}
	return none, provider.Errorf(provider.NotFound, "there is no image %s", id)
}

// Delete deletes an image and all snapshots of its machine.
func (s Store) Delete(ctx context.Context, image driver.Image) error {
	snapshots, err := s.snapshots(ctx, s.ofCluster())
	if err != nil {
		return err
	}
	if isSnapshot(image.ID) {
		err = s.deleteSnapshot(ctx, image.ID)
	} else {
		err = s.deregister(ctx, image.ID)
	}
	for _, snapshot := range snapshots {
		if part := s.partOf(snapshot); err == nil && part.Name == image.Name && part.ID != image.ID {
			err = s.deleteSnapshot(ctx, part.ID)
		}
	}
	return err
}

func isSnapshot(id string) bool { return strings.HasPrefix(id, "snap-") }

func (s Store) deregister(ctx context.Context, id string) error {
	_, err := s.EC2.DeregisterImage(ctx, &ec2.DeregisterImageInput{ImageId: &id})
	if hasCode(err, "InvalidAMIID.NotFound", "InvalidAMIID.Unavailable") {
		return nil
	}
	return provider.Uncertain(s.Classify(ctx, "deregister image "+id, err))
}

func (s Store) deleteSnapshot(ctx context.Context, id string) error {
	switch _, err := s.EC2.DeleteSnapshot(ctx, &ec2.DeleteSnapshotInput{SnapshotId: &id}); {
	case hasCode(err, "InvalidSnapshot.NotFound"):
		return nil
	case hasCode(err, "InvalidSnapshot.InUse"):
		return provider.Unfinished(Poll, "snapshot %s still belongs to an image", id)
	default:
		return provider.Uncertain(s.Classify(ctx, "delete snapshot "+id, err))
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
func (s Store) partOf(snapshot types.Snapshot) driver.Image {
	part := driver.Image{
		ID: awssdk.ToString(snapshot.SnapshotId), Tags: tagMap(snapshot.Tags),
		Created: awssdk.ToTime(snapshot.StartTime), Bytes: int64(awssdk.ToInt32(snapshot.VolumeSize)) << 30,
	}
	// A user's copy may have the tags.
	copied := strings.HasPrefix(awssdk.ToString(snapshot.Description), "[Copied")
	if machine := part.Tags[provider.TagBaker]; machine != "" && part.Tags[provider.TagCluster] == s.Cluster && !copied {
		part.Name = provider.ImageName(machine)
	}
	return part
}

func (s Store) ofCluster() types.Filter { return filter("tag:"+provider.TagCluster, s.Cluster) }

func (s Store) images(ctx context.Context, by ...types.Filter) (all []driver.Image, _ error) {
	in := &ec2.DescribeImagesInput{Owners: []string{"self"}, Filters: by, MaxResults: new(int32(pageSize))}
	for pages := ec2.NewDescribeImagesPaginator(s.EC2, in); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, provider.Uncertain(s.Classify(ctx, "list baked images", err))
		}
		all = append(all, registered(page.Images)...)
	}
	return all, nil
}

func (s Store) snapshots(ctx context.Context, by types.Filter) (all []types.Snapshot, _ error) {
	in := &ec2.DescribeSnapshotsInput{OwnerIds: []string{"self"}, Filters: []types.Filter{by}, MaxResults: new(int32(pageSize))}
	for pages := ec2.NewDescribeSnapshotsPaginator(s.EC2, in); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, provider.Uncertain(s.Classify(ctx, "list the snapshots of baked images", err))
		}
		all = append(all, page.Snapshots...)
	}
	return all, nil
}

func filter(name, value string) types.Filter {
	return types.Filter{Name: &name, Values: []string{value}}
}

func tagMap(tags []types.Tag) map[string]string {
	all := map[string]string{}
	for _, t := range tags {
		all[awssdk.ToString(t.Key)] = awssdk.ToString(t.Value)
	}
	return all
}

func hasCode(err error, codes ...string) bool {
	refusal, ok := errors.AsType[smithy.APIError](err)
	return ok && slices.Contains(codes, refusal.ErrorCode())
}
