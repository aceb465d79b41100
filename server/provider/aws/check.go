package aws

import (
	"context"
	"fmt"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// accountCheck is the state of one call of Check.
type accountCheck struct {
	*connected
	wish     *provisionrv1.Wish   // the pool's requirements
	choice   *provisionrv1.Choice // the preferred type, image and zone; nil if none was found
	findings provider.Findings
}

// Check implements provider.Checker. Without changing anything, it reports whether the account has the permissions, quotas and routes
// that a pool with the given requirements needs.
func (p *Provider) Check(ctx context.Context, wish *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	c := &accountCheck{wish: wish, choice: choice}
	var err error
	if c.connected, err = p.api(ctx); err == nil {
		_, err = c.ec2.Options().Credentials.Retrieve(ctx)
	}
	role := p.config.Spec.GetRoleArn()
	switch {
	case role != "" && hasCode(err, "AccessDenied"):
		c.findings.Missing(provider.Permission, "sts:AssumeRole", "the servers may not assume "+role,
			"allow it in their policy and in the role's trust policy")
		return c.findings
	case err != nil:
		c.findings.Unknown(provider.Permission, "all", p.classify(ctx, "get credentials", err).Error())
		return c.findings
	case role != "":
		c.findings.OK(provider.Permission, "sts:AssumeRole", "allowed")
	}
	c.checkPermissions(ctx)
	running, err := c.describeInstances(ctx, filter("instance-state-name", "pending", "running"))
	clusterInstances := slices.DeleteFunc(slices.Clone(running), func(i types.Instance) bool { return !alive(i) || !c.ownsTagged(i.Tags, "") })
	newMachines := int(driver.Missing(wish, clusterInstances, func(i types.Instance) string { return tag(i.Tags, provider.TagPool) }))
	if err != nil {
		c.findings.Unknown(provider.Quota, "vCPUs", err.Error())
	} else {
		c.checkVCPUQuota(ctx, slices.DeleteFunc(running, func(i types.Instance) bool { return !alive(i) }), newMachines)
	}
	c.checkSubnets(ctx, newMachines)
	return c.findings
}

// checkSubnets reports whether the subnets have enough free addresses for the new machines, and where each subnet's default route
// leads.
func (c *accountCheck) checkSubnets(ctx context.Context, newMachines int) {
	const addresses = "free addresses of the subnets"
	n, err := c.routedNetwork(ctx, c.wish.GetNetwork())
	var subnets []subnet
	if err == nil {
		subnets, err = n.allowedSubnets(c.wish.GetPlacement())
	}
	if err != nil {
		c.findings.Unknown(provider.Quota, addresses, err.Error())
		c.findings.Unknown(provider.Route, "subnets", err.Error())
		return
	}
	free := freeAddresses(subnets)
	if detail := fmt.Sprintf("%d free, %d needed", free, newMachines); free < newMachines {
		c.findings.Missing(provider.Quota, addresses, detail, "name more or larger subnets in the Network")
	} else {
		c.findings.OK(provider.Quota, addresses, detail)
	}
	for _, s := range subnets {
		subject := s.id + " in " + s.zone
		switch o := s.findProblem(c.wish); {
		case s.defaultRoute == routeUnknown:
			c.findings.Unknown(provider.Route, subject, "its route table cannot be read")
		case o != routingProblem{}:
			c.findings.Missing(provider.Route, subject, o.problem, o.remedy)
		case s.defaultRoute == routeNAT:
			c.findings.OK(provider.Route, subject, "its default route leads to a NAT gateway")
		case s.defaultRoute == routeTransit:
			c.findings.Unknown(provider.Route, subject, "its default route leads to a transit gateway, VPN or appliance: only a launch can tell")
		case hasPublicAddress(c.wish.GetPlacement()):
			c.findings.OK(provider.Route, subject, "its default route leads to an internet gateway")
		default:
			c.findings.Unknown(provider.Route, subject, "machines depend on the Network's httpProxy: only a launch can tell")
		}
	}
}
