package aws

import (
	"cmp"
	"context"
	"maps"
	"slices"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// elasticAddresses returns the account's Elastic IP addresses, keyed by public IP. If wanted is not empty, it requests only those IPs.
func (p *connected) elasticAddresses(ctx context.Context, wanted ...string) (map[string]types.Address, error) {
	in := &ec2.DescribeAddressesInput{}
	if len(wanted) > 0 {
		in.Filters = []types.Filter{filter("public-ip", wanted...)}
	}
	out, err := p.ec2.DescribeAddresses(ctx, in)
	if err != nil {
		return nil, p.classify(ctx, "list elastic addresses", err)
	}
	all := map[string]types.Address{}
	for _, a := range out.Addresses {
		all[awssdk.ToString(a.PublicIp)] = a
	}
	return all, nil
}

// checkAddresses rejects Elastic IP addresses that the account does not own.
func (p *connected) checkAddresses(ctx context.Context, wanted []string) error {
	if len(wanted) == 0 {
		return nil
	}
	all, err := p.elasticAddresses(ctx)
	if err != nil {
		return err
	}
	for _, address := range wanted {
		if _, ok := all[address]; !ok {
			return unknownName("elastic address", address, slices.Collect(maps.Keys(all)))
		}
	}
	return nil
}

// associateAddress associates the machine's Elastic IP address once the instance is running. EC2 disassociates it at termination.
func (p *connected) associateAddress(ctx context.Context, r *provisionrv1.LaunchRequest, instance types.Instance) error {
	wanted, id := r.GetPublicAddress(), awssdk.ToString(instance.InstanceId)
	if wanted == "" {
		return nil
	}
	return poll(ctx, func(ctx context.Context) (pending string, err error) {
		all, err := p.elasticAddresses(ctx, wanted)
		if err != nil {
			return "", err
		}
		address, ok := all[wanted]
		switch holder := awssdk.ToString(address.InstanceId); {
		case !ok:
			return "", provider.Errorf(provider.Invalid, "the account has no elastic address %s any more", wanted)
		case holder == id:
			return "", nil
		case address.AssociationId != nil:
			usedBy := cmp.Or(holder, awssdk.ToString(address.NetworkInterfaceId))
			return "", provider.Errorf(provider.Held, "elastic address %s of %s is in use by %s", wanted, r.GetSlot(), usedBy)
		}
		if _, err := p.requireAlive(ctx, r, instance); err != nil {
			return "", err
		}
		_, err = p.ec2.AssociateAddress(ctx, &ec2.AssociateAddressInput{
			AllocationId: address.AllocationId, InstanceId: instance.InstanceId, AllowReassociation: awssdk.Bool(false),
		})
		// EC2 returns these codes until the instance is running and visible everywhere.
		if err != nil && !hasCode(err, "IncorrectInstanceState", "InvalidInstanceID", "InvalidInstanceID.NotFound", "Resource.AlreadyAssociated") {
			return "", p.classify(ctx, "assign elastic address "+wanted+" to "+id, err)
		}
		// Keep polling until a lookup confirms the association.
		return "instance " + id + " has no elastic address " + wanted, nil
	})
}
