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

func (p *connected) FindInstances(ctx context.Context, machineID, providerID string) (all []driver.Instance[types.Instance], err error) {
	found, err := p.describe(ctx, machineID)
	if err != nil {
		return nil, err
	}
	shown := func(id string) bool {
		return slices.ContainsFunc(found, func(i types.Instance) bool { return awssdk.ToString(i.InstanceId) == id })
	}
	if strings.HasPrefix(providerID, "i-") && !shown(providerID) {
		// The tag search may be stale, so also look up the id. Check the tags, because the id may belong to another cluster.
		more, err := p.describeIDs(ctx, providerID)
		if err != nil {
			return nil, err
		}
		found = append(found, slices.DeleteFunc(more, func(i types.Instance) bool { return !p.belongs(i.Tags, machineID) })...)
	}
	for _, i := range found {
		all = append(all, driver.Instance[types.Instance]{ID: awssdk.ToString(i.InstanceId), Ending: !alive(i), Raw: i})
		if !alive(i) {
			p.recent.ended(awssdk.ToString(i.InstanceId))
		}
	}
	for _, id := range slices.DeleteFunc(p.recent.of(machineID, time.Now()), shown) {
		all = append(all, driver.Instance[types.Instance]{ID: id, Unconfirmed: true, Raw: types.Instance{InstanceId: &id}})
	}
	return all, nil
}

// DeleteInstance leaves the shutdown to EC2 (API reference, TerminateInstances). NotFound may only mean that EC2 does not see the id yet.
func (p *connected) DeleteInstance(ctx context.Context, i types.Instance, duplicate bool) error {
	if !duplicate {
		if err := p.tagLegacyDisks(ctx, i); err != nil {
			return err
		}
	}
	id := awssdk.ToString(i.InstanceId)
	if _, err := p.ec2.TerminateInstances(ctx, &ec2.TerminateInstancesInput{InstanceIds: []string{id}}); err != nil {
		return p.classify(ctx, "terminate instance "+id, err)
	}
	p.recent.ended(id)
	p.log.InfoContext(ctx, "instance terminated", "machine", tag(i.Tags, provider.TagMachine), "instance", id)
	return nil
}

// RestartInstance resets an instance that does not shut down within a few minutes (API reference, RebootInstances).
func (p *connected) RestartInstance(ctx context.Context, i types.Instance) error {
	id := awssdk.ToString(i.InstanceId)
	_, err := p.ec2.RebootInstances(ctx, &ec2.RebootInstancesInput{InstanceIds: []string{id}})
	return p.classify(ctx, "restart instance "+id, err)
}

// StartInstance always asks EC2, because the state that was read may be stale. EC2 leaves a pending or running instance alone, and
// refuses one that is still stopping.
func (p *connected) StartInstance(ctx context.Context, i types.Instance) error {
	id := awssdk.ToString(i.InstanceId)
	_, err := p.ec2.StartInstances(ctx, &ec2.StartInstancesInput{InstanceIds: []string{id}})
	return p.classify(ctx, "start instance "+id, err)
}

// unattached returns the unattached volumes and interfaces of a machine, or of all machines for "".
func (p *connected) unattached(ctx context.Context, machineID string) ([]provider.Instance, error) {
	filters := p.ownFilters(provider.TagMachine, machineID, filter("status", "available"))
	var all []provider.Instance
	volumes := ec2.NewDescribeVolumesPaginator(p.ec2, &ec2.DescribeVolumesInput{Filters: filters, MaxResults: awssdk.Int32(pageSize)})
	for volumes.HasMorePages() {
		page, err := volumes.NextPage(ctx)
		if p.unimplemented(ctx, err, noVolumes) {
			break
		}
		if err != nil {
			return nil, p.classify(ctx, "list volumes", err)
		}
		for _, v := range page.Volumes {
			if v.State == types.VolumeStateAvailable && tag(v.Tags, tagKeep) == "" && p.belongs(v.Tags, machineID) {
				all = append(all, provider.Instance{MachineID: tag(v.Tags, provider.TagMachine), ProviderID: awssdk.ToString(v.VolumeId)})
			}
		}
	}
	interfaces := ec2.NewDescribeNetworkInterfacesPaginator(p.ec2, &ec2.DescribeNetworkInterfacesInput{Filters: filters, MaxResults: awssdk.Int32(pageSize)})
	for interfaces.HasMorePages() {
		page, err := interfaces.NextPage(ctx)
		if p.unimplemented(ctx, err, "network interfaces that outlive their machine are not found") {
			break
		}
		if err != nil {
			return nil, p.classify(ctx, "list network interfaces", err)
		}
		for _, n := range page.NetworkInterfaces {
			if n.Status == types.NetworkInterfaceStatusAvailable && p.belongs(n.TagSet, machineID) {
				all = append(all, provider.Instance{MachineID: tag(n.TagSet, provider.TagMachine), ProviderID: awssdk.ToString(n.NetworkInterfaceId)})
			}
		}
	}
	return all, nil
}

// DeleteLeftovers deletes a machine's unattached volumes and interfaces, ignoring those that are already gone.
func (p *connected) DeleteLeftovers(ctx context.Context, machineID string) error {
	left, err := p.unattached(ctx, machineID)
	if err != nil {
		return err
	}
	for _, l := range left {
		if strings.HasPrefix(l.ProviderID, "vol-") {
			_, err = p.ec2.DeleteVolume(ctx, &ec2.DeleteVolumeInput{VolumeId: awssdk.String(l.ProviderID)})
		} else {
			_, err = p.ec2.DeleteNetworkInterface(ctx, &ec2.DeleteNetworkInterfaceInput{NetworkInterfaceId: awssdk.String(l.ProviderID)})
		}
		err = p.classify(ctx, "delete "+l.ProviderID+" of machine "+machineID, err)
		if err != nil && provider.KindOf(err) != provider.NotFound {
			return err
		}
		p.log.InfoContext(ctx, "leftover deleted", "machine", machineID, "resource", l.ProviderID)
	}
	return nil
}
