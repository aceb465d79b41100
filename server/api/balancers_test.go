package api

import (
	"context"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Targets fakes a cloud whose only load balancer group is "web".
func (c *fakeCloud) Targets(_ context.Context, g *provisionrv1.LoadBalancer, _ []*provisionrv1.BalancerTarget) (*provisionrv1.BalancerReport, error) {
	if g.GetName() != "web" {
		return nil, provider.Errorf(provider.NotFound, "no such group")
	}
	return &provisionrv1.BalancerReport{}, nil
}

func (c *fakeCloud) ChangeTarget(context.Context, *provisionrv1.LoadBalancer, *provisionrv1.BalancerTarget, provisionrv1.TargetChange) error {
	panic("a plan or check must not change a load balancer's targets")
}

// A load balancer that does not exist is an error if the change adds it ("typo"), but only a warning if the pool already had it
// ("gone").
func TestPlanWithMissingLoadBalancers(t *testing.T) {
	c, _, _ := twoClouds(t)
	c.commit(c.poolWith("db", "provider: east, loadBalancers: [{name: gone}]"))
	got := c.planChanges(c.poolWith("db", "provider: east, perProvider: {east: {loadBalancers: [{name: gone}, {name: web}, {name: typo}]}}"))[0]
	wantLines(t, "errors", got.Errors, "provider east: load balancer typo: no such group")
	wantLines(t, "warnings", containing(got.Warnings, "balancer"), "provider east: load balancer gone: no such group")
	wantLines(t, "check", containing(c.providerProblems(&provisionrv1.CheckProviderRequest{Name: "east", Pool: "db"}), "balancer"),
		"MISSING balancer gone")
}

// The plan lists a loss when machines leave a load balancer, because it is removed from the pool or the pool moves to another provider.
func TestLeavingABalancerIsALoss(t *testing.T) {
	c, _, _ := twoClouds(t)
	c.commit(c.poolWith("db", "provider: east, loadBalancers: [{name: web}]"))
	for _, fields := range []string{"provider: east", "provider: west, loadBalancers: [{name: web}]"} {
		losses := c.planChanges(c.poolWith("db", fields))[0].Losses
		wantLines(t, fields, containing(losses, "balancer"), "the machines leave load balancer web of provider east")
	}
}
