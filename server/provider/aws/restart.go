package aws

import (
	"context"
	"slices"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/server/provider"
)

// Restart implements provider.Provider. EC2 resets an instance that does not shut down within a few minutes (RebootInstances, EC2 API
// Reference).
func (p *Provider) Restart(ctx context.Context, machineID, providerID string) error {
	api, err := p.api(ctx)
	if err != nil {
		return err
	}
	found, err := api.describe(ctx, machineID)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(found, func(i types.Instance) bool { return alive(i) && awssdk.ToString(i.InstanceId) == providerID }) {
		return provider.Errorf(provider.NotFound, "there is no instance %q of machine %q", providerID, machineID)
	}
	if _, err := api.ec2.RebootInstances(ctx, &ec2.RebootInstancesInput{InstanceIds: []string{providerID}}); err != nil {
		return p.classify(ctx, "restart machine "+machineID, err)
	}
	return nil
}
