package remote

import (
	"context"
	"math"
	"net/netip"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// groups returns the firewall groups of a provider that runs here.
func (s *Server) groups(name string) (provider.FirewallGroups, error) {
	p, err := s.providers.Provider(name)
	if err != nil {
		return nil, err
	}
	groups, ok := p.(provider.FirewallGroups)
	if !ok {
		return nil, provider.Errorf(provider.Invalid, "provider %s has no firewall groups", name)
	}
	return groups, nil
}

// EnsureFirewall forwards the call to the named provider in this process.
func (s *Server) EnsureFirewall(ctx context.Context, r *memberv1.FirewallRequest) (*memberv1.EnsureFirewallResponse, error) {
	groups, err := s.groups(r.GetProvider())
	if err != nil {
		return nil, err
	}
	firewall, err := decodeFirewall(r)
	if err != nil {
		return nil, err
	}
	return &memberv1.EnsureFirewallResponse{}, toRPCError(groups.EnsureFirewall(ctx, firewall))
}

// PlanFirewall returns the changes that EnsureFirewall would make.
func (s *Server) PlanFirewall(ctx context.Context, r *memberv1.FirewallRequest) (*memberv1.PlanFirewallResponse, error) {
	groups, err := s.groups(r.GetProvider())
	if err != nil {
		return nil, err
	}
	firewall, err := decodeFirewall(r)
	if err != nil {
		return nil, err
	}
	plan, err := groups.PlanFirewall(ctx, firewall)
	return &memberv1.PlanFirewallResponse{Add: plan.Add, Remove: plan.Remove, Notes: plan.Notes}, toRPCError(err)
}

// Firewalls lists the pools that have a firewall group at the named provider.
func (s *Server) Firewalls(ctx context.Context, r *memberv1.FirewallsRequest) (*memberv1.FirewallsResponse, error) {
	groups, err := s.groups(r.GetProvider())
	if err != nil {
		return nil, err
	}
	pools, err := groups.Firewalls(ctx)
	return &memberv1.FirewallsResponse{Pools: pools}, toRPCError(err)
}

// DeleteFirewall deletes a pool's firewall group at the named provider.
func (s *Server) DeleteFirewall(ctx context.Context, r *memberv1.DeleteFirewallRequest) (*memberv1.DeleteFirewallResponse, error) {
	groups, err := s.groups(r.GetProvider())
	if err != nil {
		return nil, err
	}
	return &memberv1.DeleteFirewallResponse{}, toRPCError(groups.DeleteFirewall(ctx, r.GetPool()))
}

// firewallClient is a client that also implements provider.FirewallGroups.
type firewallClient struct{ *client }

func (c firewallClient) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	_, err := c.service().EnsureFirewall(ctx, encodeFirewall(c.name, f))
	return err
}

func (c firewallClient) PlanFirewall(ctx context.Context, f provider.Firewall) (provider.FirewallPlan, error) {
	r, err := c.service().PlanFirewall(ctx, encodeFirewall(c.name, f))
	return provider.FirewallPlan{Add: r.GetAdd(), Remove: r.GetRemove(), Notes: r.GetNotes()}, err
}

func (c firewallClient) Firewalls(ctx context.Context) ([]string, error) {
	r, err := c.service().Firewalls(ctx, &memberv1.FirewallsRequest{Provider: c.name})
	return r.GetPools(), err
}

func (c firewallClient) DeleteFirewall(ctx context.Context, pool string) error {
	_, err := c.service().DeleteFirewall(ctx, &memberv1.DeleteFirewallRequest{Provider: c.name, Pool: pool})
	return err
}

func encodeFirewall(name string, f provider.Firewall) *memberv1.FirewallRequest {
	r := &memberv1.FirewallRequest{
		Provider: name, ClusterId: f.ClusterID, ClusterName: f.ClusterName, Pool: f.Pool, Network: f.Network, Labels: f.Labels,
		OtherNetworks: f.OtherNetworks,
	}
	for _, rule := range f.Rules {
		encoded := &memberv1.FirewallRule{Protocol: rule.Protocol, First: uint32(rule.First), Last: uint32(rule.Last), Pool: rule.Pool}
		if rule.From.IsValid() {
			encoded.From = rule.From.String()
		}
		r.Rules = append(r.Rules, encoded)
	}
	return r
}

func decodeFirewall(r *memberv1.FirewallRequest) (provider.Firewall, error) {
	f := provider.Firewall{
		ClusterID: r.GetClusterId(), ClusterName: r.GetClusterName(), Pool: r.GetPool(), Network: r.GetNetwork(), Labels: r.GetLabels(),
		OtherNetworks: r.GetOtherNetworks(),
	}
	for _, encoded := range r.GetRules() {
		validPorts := encoded.GetFirst() <= math.MaxUint16 && encoded.GetLast() <= math.MaxUint16
		exactlyOneSource := (encoded.GetFrom() == "") != (encoded.GetPool() == "")
		if !validPorts || !exactlyOneSource {
			return f, provider.Errorf(provider.Invalid, "cannot use the rule %v", encoded)
		}
		rule := provider.FirewallRule{
			Protocol: encoded.GetProtocol(), First: uint16(encoded.GetFirst()), Last: uint16(encoded.GetLast()), Pool: encoded.GetPool(),
		}
		if encoded.GetFrom() != "" {
			from, err := netip.ParsePrefix(encoded.GetFrom())
			if err != nil {
				return f, provider.Errorf(provider.Invalid, "cannot use the rule %v: %w", encoded, err)
			}
			rule.From = from
		}
		f.Rules = append(f.Rules, rule)
	}
	return f, nil
}
