package aws

import (
	"context"
	"slices"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/aws/ami"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// imageAPI implements driver.ImageAPI.
type imageAPI struct {
	ami.Store
	p *connected
}

func (p *Provider) openImages(ctx context.Context) (driver.ImageAPI, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	return imageAPI{ami.Store{EC2: api.ec2, Cluster: p.config.ClusterID, Classify: p.classify}, api}, nil
}

func (p *Provider) imageInput(instanceID string, request provider.Capture) *ec2.CreateImageInput {
	tags := usableLabels(request.Tags(p.config.ClusterID))
	tags[tagName] = provider.ImageName(request.MachineID)
	return ami.Input(instanceID, request.MachineID, tagsOf(tags))
}

func (a imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	found, err := a.p.describe(ctx, request.MachineID)
	if err != nil {
		return none, err
	}
	if !slices.ContainsFunc(found, func(i types.Instance) bool {
		return awssdk.ToString(i.InstanceId) == request.ProviderID && i.State != nil && i.State.Name == types.InstanceStateNameStopped
	}) {
		return none, driver.ErrNotOff
	}
	return none, a.Create(ctx, a.p.imageInput(request.ProviderID, request))
}

// bakes returns dry runs of the actions for images, if the wish needs them.
func (c *checkup) bakes(instance string) []probe {
	if !c.wish.GetBakes() {
		return nil
	}
	e, dry, image, snapshot := c.ec2, awssdk.Bool(true), "ami"+standInID, "snap"+standInID
	create := c.imageInput(instance, provider.Capture{MachineID: "check", Key: "0"})
	create.DryRun = dry
	return []probe{
		probeOf("ec2:CreateImage", e.CreateImage, create).on(instance),
		probeOf("ec2:DescribeSnapshots", e.DescribeSnapshots, &ec2.DescribeSnapshotsInput{DryRun: dry, OwnerIds: []string{"self"}}),
		probeOf("ec2:DeregisterImage", e.DeregisterImage, &ec2.DeregisterImageInput{DryRun: dry, ImageId: &image}).on(image),
		probeOf("ec2:DeleteSnapshot", e.DeleteSnapshot, &ec2.DeleteSnapshotInput{DryRun: dry, SnapshotId: &snapshot}).on(snapshot),
	}
}
