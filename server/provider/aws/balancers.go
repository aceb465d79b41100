package aws

import (
	"cmp"
	"context"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	elb "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2"
	"github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

var _ provider.Balancer = (*Provider)(nil)

// Targets implements provider.Balancer. It reports the health of the machines that are registered in an ELB target group. A
// deregistered target is reported as draining for the group's whole deregistration delay, even if it has no requests.
func (p *Provider) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	arn, port, err := api.targetGroup(ctx, group)
	if err != nil {
		return nil, err
	}
	out, err := api.elb.DescribeTargetHealth(ctx, &elb.DescribeTargetHealthInput{TargetGroupArn: arn})
	if err != nil {
		return nil, p.classify(ctx, "read the health of target group "+group.GetName(), err)
	}
	byInstance := map[string]*types.TargetHealth{}
	for _, d := range out.TargetHealthDescriptions {
		if d.Target != nil && awssdk.ToInt32(d.Target.Port) == port {
			byInstance[awssdk.ToString(d.Target.Id)] = d.TargetHealth
		}
	}
	report := &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{}, ShowsDraining: true}
	for _, m := range machines {
		if health := byInstance[m.GetProviderId()]; health != nil && health.Reason != types.TargetHealthReasonEnumNotRegistered {
			report.Targets[m.GetMachineId()] = &provisionrv1.BalancerReport_Target{
				State: targetState(health.State), Detail: awssdk.ToString(health.Description),
			}
		}
	}
	return report, nil
}

func targetState(state types.TargetHealthStateEnum) provisionrv1.Membership_State {
	switch state {
	case types.TargetHealthStateEnumHealthy:
		return provisionrv1.Membership_STATE_HEALTHY
	case types.TargetHealthStateEnumDraining:
		return provisionrv1.Membership_STATE_DRAINING
	}
	// The remaining states include unhealthy.draining: such a target is still registered, and gets requests again once it recovers.
	return provisionrv1.Membership_STATE_UNHEALTHY
}

// ChangeTarget implements provider.Balancer. It registers the machine in the target group for TARGET_CHANGE_ADD, and deregisters it for
// any other change. Deregistering always drains connections, because ELB has no call that removes a target at once.
func (p *Provider) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	api, err := p.api(ctx)
	if err != nil {
		return err
	}
	arn, port, err := api.targetGroup(ctx, group)
	if err != nil {
		return err
	}
	id := machine.GetProviderId()
	targets := []types.TargetDescription{{Id: &id, Port: &port}}
	if change == provisionrv1.TargetChange_TARGET_CHANGE_ADD {
		_, err = api.elb.RegisterTargets(ctx, &elb.RegisterTargetsInput{TargetGroupArn: arn, Targets: targets})
		return p.classify(ctx, "add "+id+" to target group "+group.GetName(), err)
	}
	_, err = api.elb.DeregisterTargets(ctx, &elb.DeregisterTargetsInput{TargetGroupArn: arn, Targets: targets})
	if hasCode(err, "InvalidTarget") {
		return nil // The instance is gone, or not in the group.
	}
	return p.classify(ctx, "remove "+id+" from target group "+group.GetName(), err)
}

// targetGroup returns a group's ARN and the machines' port. It is not cached, because a group that is created anew gets another ARN.
func (p *connected) targetGroup(ctx context.Context, group *provisionrv1.LoadBalancer) (arn *string, port int32, err error) {
	name := group.GetName()
	query := &elb.DescribeTargetGroupsInput{Names: []string{name}}
	if strings.HasPrefix(name, "arn:") {
		query = &elb.DescribeTargetGroupsInput{TargetGroupArns: []string{name}}
	}
	out, err := p.elb.DescribeTargetGroups(ctx, query)
	switch {
	case hasCode(err, "TargetGroupNotFound"):
		return nil, 0, provider.Errorf(provider.NotFound, "region %s has no target group %s: "+
			"create it, or name one that `aws elbv2 describe-target-groups` lists", p.config.Spec.GetRegion(), name)
	case err != nil:
		return nil, 0, p.classify(ctx, "read target group "+name, err)
	case len(out.TargetGroups) != 1:
		return nil, 0, provider.Errorf(provider.Unknown, "cannot read target group %s: the answer has %d groups", name, len(out.TargetGroups))
	}
	found := out.TargetGroups[0]
	// A target of type ip does not identify its instance, so a deleted machine's target could not be distinguished from the target of
	// the next machine that gets the same address.
	if found.TargetType != types.TargetTypeEnumInstance {
		return nil, 0, provider.Errorf(provider.Invalid,
			"target group %s has the target type %s: name one of the type instance", name, found.TargetType)
	}
	return found.TargetGroupArn, cmp.Or(int32(group.GetPort()), awssdk.ToInt32(found.Port)), nil
}
