package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/plan/providercheck"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// readWithProvider returns the current state, or an error if it lacks the provider.
func (s *infraService) readWithProvider(ctx context.Context, name string) (*state.Snapshot, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err == nil && snapshot.Provider(name) == nil {
		return nil, notFound("provider", name)
	}
	return snapshot, err
}

func (s *infraService) AuditProvider(ctx context.Context, req *provisionrv1.AuditProviderRequest) (*provisionrv1.AuditProviderResponse, error) {
	snapshot, err := s.readWithProvider(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	audit, err := s.desk.Audit(ctx, snapshot, req.Name)
	if err != nil {
		return nil, err
	}
	// Read the records again, to include machines that were launched during the listing.
	if snapshot, err = s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
		return nil, err
	}
	return &provisionrv1.AuditProviderResponse{Entries: audit.Against(snapshot), Version: snapshot.Version(), FirewallGroups: audit.Groups}, nil
}

func (s *infraService) CheckProvider(ctx context.Context, req *provisionrv1.CheckProviderRequest) (*provisionrv1.CheckProviderResponse, error) {
	snapshot, err := s.readWithProvider(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	return s.desk.CheckAccount(ctx, snapshot, req)
}

// planProviderDeletion adds what a provider's deletion would delete with it, and what stands in its way.
func (b *base) planProviderDeletion(ctx context.Context, p *plan.Plan) error {
	c := p.Changes[0]
	if c.Kind != "Provider" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, providercheck.Timeout)
	defer cancel()
	left, unknown := b.desk.RemainsAt(ctx, p.Before, c.Name)
	for _, pool := range left.Groups {
		c.Losses = append(c.Losses, "the firewall group of the former pool "+pool+" is deleted")
	}
	left.Groups = nil
	if what := left.Describe(unknown); what != "" {
		c.Losses = append(c.Losses, "it would abandon "+what)
	}
	return nil
}

// deleteProvider deletes a provider with its firewall groups. It refuses to leave anything else behind, unless asked to abandon it.
func (s *infraService) deleteProvider(ctx context.Context, req *provisionrv1.DeleteInfraRequest) (*provisionrv1.WriteResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	// The state machine refuses a provider that is in use, and answers a repeated request.
	object := snapshot.Provider(req.Name)
	if object == nil || providerInUse(snapshot, req.Name) {
		return s.writtenAsApproved(ctx, req, deleteObject(req.Kind, req.Name))
	}
	// The firewall groups go before the commit.
	if err := s.tryConditions(ctx, deleteObject(req.Kind, req.Name)); err != nil {
		return nil, err
	}
	if req.Fingerprint != "" {
		p, err := s.feasible(ctx, snapshot, plan.Request{Delete: plan.DeletionOf(req.Kind, req.Name), Ask: s.planProviderDeletion})
		if err == nil {
			err = p.Bind(req.Fingerprint)
		}
		if err != nil {
			return nil, err
		}
	}
	left, unknown := s.clearProvider(ctx, snapshot, req.Name)
	// No machine was ever seen through a cloud provider without an account, and nobody can reach one whose owner has left.
	hopeless := object.GetStatus() == nil && snapshot.Member(spec.Owner(object)) == nil
	what := left.Describe(unknown)
	if what != "" && !req.Abandon && (unknown == nil || !hopeless) {
		return nil, errs.New(errs.Conflict, "cannot delete provider %s: that would abandon %s", req.Name, what).
			WithHint("%s; `provisionr delete provider %s --abandon` leaves them there", left.Remedy(unknown), req.Name)
	}
	written, err := s.writtenAsApproved(ctx, req, deleteObject(req.Kind, req.Name))
	if err == nil && what != "" {
		s.note(ctx, &provisionrv1.Event{Reason: "ProviderAbandoned", Warning: true, Message: "provider " + req.Name + " was deleted, abandoning " + what})
	}
	return written, err
}

// clearProvider deletes the firewall groups at an unused provider, and returns what remains.
func (s *infraService) clearProvider(ctx context.Context, snapshot *state.Snapshot, name string) (providercheck.Remains, error) {
	asking, cancel := context.WithTimeout(ctx, providercheck.Timeout)
	defer cancel()
	left, err := s.desk.RemainsAt(asking, snapshot, name)
	p, missing := s.Providers.Provider(name)
	groups, ok := p.(provider.FirewallGroups)
	if err != nil || !ok {
		return left, cmp.Or(err, missing)
	}
	left.Groups = slices.DeleteFunc(left.Groups, func(pool string) bool {
		if err := groups.DeleteFirewall(asking, pool); err != nil {
			s.Logger.WarnContext(ctx, "cannot delete a firewall group", "provider", name, "pool", pool, "error", err)
			return false
		}
		s.note(ctx, &provisionrv1.Event{Reason: "FirewallDeleted", Message: "the firewall group of the former pool " + pool + " at provider " + name + " was deleted"})
		return true
	})
	return left, nil
}

// note records an event about something that has happened already, so a failure is only logged.
func (s *infraService) note(ctx context.Context, e *provisionrv1.Event) {
	if _, err := s.Proposer.Do(ctx, auth.CallerOf(ctx), newID(), recordEvent(e)); err != nil {
		s.Logger.WarnContext(ctx, "cannot record an event", "message", e.GetMessage(), "error", err)
	}
}

func providerInUse(snapshot *state.Snapshot, name string) bool {
	for p := range snapshot.Pools() {
		if snapshot.NeedsProvider(p, name) {
			return true
		}
	}
	for n := range snapshot.Networks() {
		if n.GetSpec().GetProvider() == name {
			return true
		}
	}
	return false
}
