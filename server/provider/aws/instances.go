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

// FindInstances implements driver.InstanceAPI. It returns the cluster's instances of a machine. EC2's reads are eventually consistent,
// so the result includes, as Unconfirmed, instances that this process launched recently and EC2 does not list yet.
func (p *connected) FindInstances(ctx context.Context, machineID, providerID string) (all []driver.Instance[types.Instance], err error) {
	found, err := p.clusterInstances(ctx, machineID)
	if err != nil {
		return nil, err
	}
	isListed := func(id string) bool {
		return slices.ContainsFunc(found, func(i types.Instance) bool { return awssdk.ToString(i.InstanceId) == id })
	}
	if strings.HasPrefix(providerID, "i-") && !isListed(providerID) {
		// The tag search may be stale, so also look up the id. Check the tags, because the id may belong to another cluster.
		byID, err := p.instancesByID(ctx, providerID)
		if err != nil {
			return nil, err
		}
		found = append(found, slices.DeleteFunc(byID, func(i types.Instance) bool { return !p.ownsTagged(i.Tags, machineID) })...)
	}
	for _, i := range found {
		all = append(all, driver.Instance[types.Instance]{ID: awssdk.ToString(i.InstanceId), Ending: !alive(i), Raw: i})
		if !alive(i) {
			p.recent.forget(awssdk.ToString(i.InstanceId))
		}
	}
	for _, id := range slices.DeleteFunc(p.recent.instanceIDs(machineID, time.Now()), isListed) {
		all = append(all, driver.Instance[types.Instance]{ID: id, Unconfirmed: true, Raw: types.Instance{InstanceId: &id}})
	}
	return all, nil
}

// DeleteInstance terminates an instance. EC2 shuts the guest down itself (API reference, TerminateInstances). A NotFound error may only
// mean that the ID is not visible in EC2 yet.
//
// Volumes that outlive the instance but lack a disk number tag get that tag first, so that the replacement machine can attach them.
// This is skipped for a duplicate instance of a machine, whose disks must not be inherited.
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
	p.recent.forget(id)
	p.log.InfoContext(ctx, "instance terminated", "machine", tag(i.Tags, provider.TagMachine), "instance", id)
	return nil
}

// RestartInstance reboots an instance. EC2 forces a reset if it does not shut down within a few minutes (API reference,
// RebootInstances).
func (p *connected) RestartInstance(ctx context.Context, i types.Instance) error {
	id := awssdk.ToString(i.InstanceId)
	_, err := p.ec2.RebootInstances(ctx, &ec2.RebootInstancesInput{InstanceIds: []string{id}})
	return p.classify(ctx, "restart instance "+id, err)
}

// StartInstance starts an instance. It calls EC2 whatever the state of i, because that state may be stale. EC2 ignores the call for a
// pending or running instance, and rejects it for an instance that is still stopping.
func (p *connected) StartInstance(ctx context.Context, i types.Instance) error {
	id := awssdk.ToString(i.InstanceId)
	_, err := p.ec2.StartInstances(ctx, &ec2.StartInstancesInput{InstanceIds: []string{id}})
	return p.classify(ctx, "start instance "+id, err)
}

// findLeftovers returns the unattached volumes and network interfaces of a machine, or of all machines if machineID is "". It skips
// volumes that are meant to outlive their machine. Each resource is returned as an Instance with the resource's ID as ProviderID.
func (p *connected) findLeftovers(ctx context.Context, machineID string) ([]provider.Instance, error) {
	filters := p.ownFilters(provider.TagMachine, machineID, filter("status", "available"))
	var all []provider.Instance
	volumes := ec2.NewDescribeVolumesPaginator(p.ec2, &ec2.DescribeVolumesInput{Filters: filters, MaxResults: awssdk.Int32(pageSize)})
	for volumes.HasMorePages() {
		page, err := volumes.NextPage(ctx)
		if p.unimplemented(ctx, err, noVolumesWarning) {
			break
		}
		if err != nil {
			return nil, p.classify(ctx, "list volumes", err)
		}
		for _, v := range page.Volumes {
			if v.State == types.VolumeStateAvailable && tag(v.Tags, tagKeep) == "" && p.ownsTagged(v.Tags, machineID) {
				all = append(all, provider.Instance{MachineID: tag(v.Tags, provider.TagMachine), ProviderID: awssdk.ToString(v.VolumeId)})
			}
		}
	}
	interfaces := ec2.NewDescribeNetworkInterfacesPaginator(p.ec2, &ec2.DescribeNetworkInterfacesInput{
		Filters: filters, MaxResults: awssdk.Int32(pageSize),
	})
	for interfaces.HasMorePages() {
		page, err := interfaces.NextPage(ctx)
		if p.unimplemented(ctx, err, "network interfaces that outlive their machine are not found") {
			break
		}
		if err != nil {
			return nil, p.classify(ctx, "list network interfaces", err)
		}
		for _, n := range page.NetworkInterfaces {
			if n.Status == types.NetworkInterfaceStatusAvailable && p.ownsTagged(n.TagSet, machineID) {
				all = append(all, provider.Instance{
					MachineID: tag(n.TagSet, provider.TagMachine), ProviderID: awssdk.ToString(n.NetworkInterfaceId),
				})
			}
		}
	}
	return all, nil
}

// DeleteLeftovers deletes a machine's unattached volumes and interfaces, ignoring those that are already gone.
func (p *connected) DeleteLeftovers(ctx context.Context, machineID string) error {
	leftovers, err := p.findLeftovers(ctx, machineID)
	if err != nil {
		return err
	}
	for _, l := range leftovers {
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
