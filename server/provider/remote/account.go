package remote

import (
	"context"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Account returns the account of a provider that runs here, or "" if it has none.
func (s *Server) Account(ctx context.Context, r *memberv1.AccountRequest) (*memberv1.AccountResponse, error) {
	p, err := s.providers.Provider(r.GetProvider())
	if err != nil {
		return nil, toRPCError(err)
	}
	account, err := provider.AccountOf(ctx, p)
	return &memberv1.AccountResponse{Account: account}, toRPCError(err)
}

// Check returns the findings of a provider that runs here, or none if it does not implement provider.Checker.
func (s *Server) Check(ctx context.Context, r *memberv1.CheckRequest) (*memberv1.CheckResponse, error) {
	p, err := s.providers.Provider(r.GetProvider())
	if err != nil {
		return nil, toRPCError(err)
	}
	if checker, ok := p.(provider.Checker); ok {
		return &memberv1.CheckResponse{Findings: checker.Check(ctx, r.GetWish(), r.GetChoice())}, nil
	}
	return &memberv1.CheckResponse{}, nil
}

// Account implements provider.Identified.
func (c *client) Account(ctx context.Context) (string, error) {
	r, err := c.service().Account(ctx, &memberv1.AccountRequest{Provider: c.name})
	return r.GetAccount(), err
}

// Check implements provider.Checker. A failed RPC is reported as a finding.
func (c *client) Check(ctx context.Context, wish *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	r, err := c.service().Check(ctx, &memberv1.CheckRequest{Provider: c.name, Wish: wish, Choice: choice})
	found := provider.Findings(r.GetFindings())
	if err != nil {
		found.Unknown(provider.Permission, "provider "+c.name, err.Error())
	}
	return found
}
