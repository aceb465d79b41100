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

// List implements provider.Provider. It reads the instances of all pools with one paginated query, and yields them only after all pages
// have been read.
func (p *Provider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return provider.ListAll(func() ([]provider.Instance, error) { return p.list(ctx) })
}

// list returns the cluster's instances that are not terminated, with EC2's interruption and maintenance notices. It adds recent
// launches that EC2 does not list yet, and a stopped entry for each machine of which only a volume or network interface remains.
func (p *Provider) list(ctx context.Context) ([]provider.Instance, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	found, err := api.clusterInstances(ctx, "")
	if err != nil {
		return nil, err
	}
	var all []provider.Instance
	seen := map[string]bool{}
	spotRequestByInstance := map[string]string{}
	for _, i := range found {
		instance := instanceOf(i, tag(i.Tags, provider.TagMachine))
		seen[instance.ProviderID] = true
		if !alive(i) {
			p.recent.forget(instance.ProviderID)
		}
		switch {
		case instance.State == provider.Gone:
			continue
		case instance.MachineID == "":
			p.log.DebugContext(ctx, "an instance has the cluster's tag but no machine's", "instance", instance.ProviderID)
			continue
		}
		if request := awssdk.ToString(i.SpotInstanceRequestId); request != "" {
			spotRequestByInstance[instance.ProviderID] = request
		}
		all = append(all, instance)
	}
	// Recent launches are added after the read, so that launches and terminations during the read are accounted for.
	all = append(all, p.recent.unseen(seen, time.Now())...)
	leftovers, err := api.findLeftovers(ctx, "")
	if err != nil {
		return nil, err
	}
	all = driver.WithLeftovers(all, leftovers)
	p.notices.annotate(ctx, api, all, spotRequestByInstance)
	return all, nil
}

// clusterInstances returns the cluster's instances of a machine, or of all machines if machineID is "", including terminated instances.
func (p *connected) clusterInstances(ctx context.Context, machineID string) ([]types.Instance, error) {
	all, err := p.describeInstances(ctx, p.ownFilters(provider.TagMachine, machineID)...)
	return slices.DeleteFunc(all, func(i types.Instance) bool { return !p.ownsTagged(i.Tags, machineID) }), err
}

func (p *connected) describeInstances(ctx context.Context, filters ...types.Filter) ([]types.Instance, error) {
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

// instancesByID returns the instances with these IDs. An instance that is missing from the result may still exist, because reads are
// eventually consistent. It passes the IDs as a filter, because filtered calls have the higher rate limit and tolerate unknown IDs.
func (p *connected) instancesByID(ctx context.Context, ids ...string) ([]types.Instance, error) {
	all, err := p.describeInstances(ctx, filter("instance-id", ids...))
	return slices.DeleteFunc(all, func(i types.Instance) bool { return !slices.Contains(ids, awssdk.ToString(i.InstanceId)) }), err
}
