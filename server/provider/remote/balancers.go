package remote

import (
	"context"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Targets serves [provider.Balancer.Targets], which reports on a load balancer's backends, for a provider in this process.
func (s *Server) Targets(ctx context.Context, r *memberv1.TargetsRequest) (*provisionrv1.BalancerReport, error) {
	report, err := provider.BalancerOf(s.provider(r.GetProvider())).Targets(ctx, r.GetGroup(), r.GetMachines())
	return report, toRPCError(err)
}

// ChangeTarget serves [provider.Balancer.ChangeTarget] for a provider in this process.
func (s *Server) ChangeTarget(ctx context.Context, r *memberv1.ChangeTargetRequest) (*memberv1.ChangeTargetResponse, error) {
	err := provider.BalancerOf(s.provider(r.GetProvider())).ChangeTarget(ctx, r.GetGroup(), r.GetMachine(), r.GetChange())
	return &memberv1.ChangeTargetResponse{}, toRPCError(err)
}

// Targets implements provider.Balancer.
func (c *client) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	return c.service().Targets(ctx, &memberv1.TargetsRequest{Provider: c.name, Group: group, Machines: machines})
}

// ChangeTarget implements provider.Balancer.
func (c *client) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	_, err := c.service().ChangeTarget(ctx, &memberv1.ChangeTargetRequest{Provider: c.name, Group: group, Machine: machine, Change: change})
	return err
}
