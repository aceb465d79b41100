package api

import (
	"context"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Targets knows the group web.
func (c *fakeCloud) Targets(_ context.Context, g *provisionrv1.LoadBalancer, _ []*provisionrv1.BalancerTarget) (*provisionrv1.BalancerReport, error) {
	if g.GetName() != "web" {
		return nil, provider.Errorf(provider.NotFound, "no such group")
	}
	return &provisionrv1.BalancerReport{}, nil
}

func (c *fakeCloud) ChangeTarget(context.Context, *provisionrv1.LoadBalancer, *provisionrv1.BalancerTarget, provisionrv1.TargetChange) error {
	panic("a plan or check changes a target")
}

func TestOnlyANewGroupThatIsMissingRefusesAChange(t *testing.T) {
	c, _, _ := twoClouds(t)
	c.commit(c.poolWith("db", "provider: east, loadBalancers: [{name: gone}]"))
	got := c.changes(c.poolWith("db", "provider: east, perProvider: {east: {loadBalancers: [{name: gone}, {name: web}, {name: typo}]}}"))[0]
	sameLines(t, "errors", got.Errors, "provider east: load balancer typo: no such group")
	sameLines(t, "warnings", containing(got.Warnings, "balancer"), "provider east: load balancer gone: no such group")
	sameLines(t, "check", containing(c.flaws(&provisionrv1.CheckProviderRequest{Name: "east", Pool: "db"}), "balancer"), "MISSING balancer gone")
}

func TestLeavingABalancerIsALoss(t *testing.T) {
	c, _, _ := twoClouds(t)
	c.commit(c.poolWith("db", "provider: east, loadBalancers: [{name: web}]"))
	for _, fields := range []string{"provider: east", "provider: west, loadBalancers: [{name: web}]"} {
		losses := c.changes(c.poolWith("db", fields))[0].Losses
		sameLines(t, fields, containing(losses, "balancer"), "the machines leave load balancer web of provider east")
	}
}
