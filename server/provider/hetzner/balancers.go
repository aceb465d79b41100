package hetzner

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

var _ provider.Balancer = (*Provider)(nil)

// Targets implements provider.Balancer with one call. The API has no state for draining.
func (p *Provider) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	balancer, err := p.findBalancer(ctx, group)
	if err != nil {
		return nil, err
	}
	report := &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{}}
	for _, m := range machines {
		isMachine := isTargetOf(m)
		for _, t := range balancer.Targets {
			if t.LabelSelector != nil && slices.ContainsFunc(t.Targets, isMachine) {
				return nil, invalid("machine %s cannot leave load balancer %s, whose label selector %q matches it: remove that target",
					m.GetMachineId(), balancer.Name, t.LabelSelector.Selector)
			}
			if isMachine(t) {
				report.Targets[m.GetMachineId()] = healthOf(t)
			}
		}
	}
	return report, nil
}

// isTargetOf returns a predicate that matches the load balancer target for machine m.
func isTargetOf(m *provisionrv1.BalancerTarget) func(schema.LoadBalancerTarget) bool {
	return func(t schema.LoadBalancerTarget) bool {
		return t.Server != nil && idText(t.Server.ID) == m.GetProviderId()
	}
}

// healthOf reports a target as healthy only if it passes the health check of every service.
func healthOf(t schema.LoadBalancerTarget) *provisionrv1.BalancerReport_Target {
	const unhealthy = provisionrv1.Membership_STATE_UNHEALTHY
	if len(t.HealthStatus) == 0 {
		return &provisionrv1.BalancerReport_Target{State: unhealthy, Detail: "no service of the load balancer has checked it"}
	}
	for _, h := range t.HealthStatus {
		if h.Status != string(hcloud.LoadBalancerTargetHealthStatusStatusHealthy) {
			return &provisionrv1.BalancerReport_Target{State: unhealthy, Detail: fmt.Sprintf("service on port %d: %s", h.ListenPort, h.Status)}
		}
	}
	return &provisionrv1.BalancerReport_Target{State: provisionrv1.Membership_STATE_HEALTHY}
}

// ChangeTarget implements provider.Balancer. The API cannot drain a target, so a request to drain removes it, which may cut its
// connections.
func (p *Provider) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	balancer, err := p.findBalancer(ctx, group)
	if err != nil {
		return err
	}
	add := change == provisionrv1.TargetChange_TARGET_CHANGE_ADD
	present := slices.ContainsFunc(balancer.Targets, isTargetOf(machine))
	if add == present {
		return nil
	}
	id, err := strconv.ParseInt(machine.GetProviderId(), 10, 64)
	if err != nil {
		return invalid("machine %s has no server", machine.GetMachineId())
	}
	action := "remove_target"
	request := map[string]any{"type": "server", "server": schema.LoadBalancerTargetServer{ID: id}}
	if add {
		action = "add_target"
		request["use_private_ip"] = true
	}
	var s startedActions
	_, err = p.call(ctx, http.MethodPost, pathOf("load_balancers", balancer.ID)+"/actions/"+action, request, &s)
	switch {
	case hcloud.IsError(err, hcloud.ErrorCodeLocked, hcloud.ErrorCodeConflict):
		return provider.Errorf(provider.Held, "hetzner: another change of load balancer %s is under way", balancer.Name)
	case hcloud.IsError(err, hcloud.ErrorCodeServerNotAttachedToNetwork):
		return notInNetworkError(balancer)
	case err != nil:
		return err
	}
	return p.awaitActions(ctx, s)
}

func (p *Provider) findBalancer(ctx context.Context, group *provisionrv1.LoadBalancer) (none schema.LoadBalancer, err error) {
	name := group.GetName()
	if group.GetPort() != 0 {
		return none, invalid("the services of load balancer %s set the ports: remove port", name)
	}
	found, _, err := fetchPage[schema.LoadBalancer](ctx, p, "load_balancers", url.Values{"name": {name}}, 1)
	if err != nil {
		return none, err
	}
	i := slices.IndexFunc(found, func(b schema.LoadBalancer) bool { return b.Name == name })
	if i < 0 {
		return none, provider.Errorf(provider.NotFound,
			"hetzner: the project has no load balancer %s: create it, or name one that `hcloud load-balancer list` shows", name)
	}
	if len(found[i].PrivateNet) == 0 {
		return none, notInNetworkError(found[i])
	}
	return found[i], nil
}

func notInNetworkError(b schema.LoadBalancer) error {
	return invalid("load balancer %s is not in the machines' network: run `hcloud load-balancer attach-to-network`", b.Name)
}
