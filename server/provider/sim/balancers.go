package sim

import (
	"context"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// targetSettleTime is how long a target (a machine behind a simulated load balancer) takes to pass its health check, and to drain.
const targetSettleTime = 5 * time.Second

type targetKey struct{ group, machine string }

// target records the last change that was requested for a machine in a load balancer's group, and its time.
type target struct {
	change provisionrv1.TargetChange
	at     time.Time
}

// Target returns the state of a machine in a group.
func (c *Cloud) Target(group, machine string) provisionrv1.Membership_State {
	c.lock()
	defer c.mu.Unlock()
	return c.targetState(targetKey{group, machine})
}

// RemoveTarget takes a machine out of a group, as a person might by hand.
func (c *Cloud) RemoveTarget(group, machine string) {
	c.lock()
	defer c.mu.Unlock()
	delete(c.targets, targetKey{group, machine})
}

func (c *Cloud) targetState(key targetKey) provisionrv1.Membership_State {
	t := c.targets[key]
	switch settled := time.Since(t.at) >= targetSettleTime; {
	case t.change == provisionrv1.TargetChange_TARGET_CHANGE_DRAIN && !settled:
		return provisionrv1.Membership_STATE_DRAINING
	case t.change != provisionrv1.TargetChange_TARGET_CHANGE_ADD:
		delete(c.targets, key)
		return provisionrv1.Membership_STATE_OUT
	case !settled, c.fault != nil && c.fault("health", key.machine) != nil:
		return provisionrv1.Membership_STATE_UNHEALTHY
	}
	return provisionrv1.Membership_STATE_HEALTHY
}

// Targets implements provider.Balancer. A group exists if its name begins with "sim-".
func (p *Provider) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	if err := wait(ctx, time.Duration(p.cloud.TargetsLatency.Load())); err != nil {
		return nil, err
	}
	report := &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{}, ShowsDraining: true}
	return report, p.call(ctx, opTargets, "", func() error {
		if !strings.HasPrefix(group.GetName(), "sim-") {
			return provider.Errorf(provider.NotFound, "there is no group %s: the names of simulated ones begin with sim-", group.GetName())
		}
		for _, m := range machines {
			if state := p.cloud.targetState(targetKey{group.GetName(), m.GetMachineId()}); state != provisionrv1.Membership_STATE_OUT {
				report.Targets[m.GetMachineId()] = &provisionrv1.BalancerReport_Target{State: state}
			}
		}
		return nil
	})
}

// ChangeTarget implements provider.Balancer.
func (p *Provider) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	return p.call(ctx, opChangeTarget, machine.GetMachineId(), func() error {
		if key := (targetKey{group.GetName(), machine.GetMachineId()}); p.cloud.targets[key].change != change {
			p.cloud.targets[key] = target{change, time.Now()}
		}
		return nil
	})
}
