package aws

import (
	"context"
	"iter"
	"slices"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// List implements provider.Provider: one paginated list for all pools. It is yielded when it is complete.
func (p *Provider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return provider.ListAll(func() ([]provider.Instance, error) { return p.list(ctx) })
}

func (p *Provider) list(ctx context.Context) ([]provider.Instance, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	found, err := api.describe(ctx, "")
	if err != nil {
		return nil, err
	}
	var all []provider.Instance
	seen, spot := map[string]bool{}, map[string]string{}
	for _, i := range found {
		instance := instanceOf(i, tag(i.Tags, provider.TagMachine))
		seen[instance.ProviderID] = true
		if !alive(i) {
			p.recent.ended(instance.ProviderID)
		}
		switch {
		case instance.State == provider.Gone:
			continue
		case instance.MachineID == "":
			p.log.DebugContext(ctx, "an instance has the cluster's tag but no machine's", "instance", instance.ProviderID)
			continue
		}
		if request := awssdk.ToString(i.SpotInstanceRequestId); request != "" {
			spot[instance.ProviderID] = request
		}
		all = append(all, instance)
	}
	// Recent launches are added after the read, so that launches and terminations during the read are accounted for.
	all = append(all, p.recent.unseen(seen, time.Now())...)
	left, err := api.unattached(ctx, "")
	if err != nil {
		return nil, err
	}
	all = driver.WithLeftovers(all, left)
	p.notices.annotate(ctx, api, all, spot)
	return all, nil
}

// describe returns the cluster's instances of a machine, or all for "", terminated ones included.
func (p *connected) describe(ctx context.Context, machineID string) ([]types.Instance, error) {
	all, err := p.describeAll(ctx, p.ownFilters(provider.TagMachine, machineID)...)
	return slices.DeleteFunc(all, func(i types.Instance) bool { return !p.belongs(i.Tags, machineID) }), err
}

func (p *connected) describeAll(ctx context.Context, filters ...types.Filter) ([]types.Instance, error) {
	var all []types.Instance
	pages := ec2.NewDescribeInstancesPaginator(p.ec2, &ec2.DescribeInstancesInput{Filters: filters, MaxResults: awssdk.Int32(pageSize)})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, p.classify(ctx, "list instances", err)
		}
		for _, r := range page.Reservations {
			all = append(all, r.Instances...)
		}
	}
	return all, nil
}

// describeIDs returns the listed instances with these ids. A missing instance is not proof of absence. It uses a filter, which has
// the larger rate limit and tolerates unknown ids.
func (p *connected) describeIDs(ctx context.Context, ids ...string) ([]types.Instance, error) {
	all, err := p.describeAll(ctx, filter("instance-id", ids...))
	return slices.DeleteFunc(all, func(i types.Instance) bool { return !slices.Contains(ids, awssdk.ToString(i.InstanceId)) }), err
}
