package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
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

// AuditProvider compares the resources that exist at a provider with the cluster's records.
func (s *infraService) AuditProvider(ctx context.Context, req *provisionrv1.AuditProviderRequest) (*provisionrv1.AuditProviderResponse, error) {
	snapshot, err := s.readWithProvider(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	audit, err := s.providerChecker.Audit(ctx, snapshot, req.Name)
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
	return s.providerChecker.CheckAccount(ctx, snapshot, req)
}

// planProviderDeletion adds two kinds of losses to the plan of a provider's deletion: the firewall groups that would be deleted, and
// the other resources that would be abandoned at the provider. It ignores plans for other kinds of object.
func (b *base) planProviderDeletion(ctx context.Context, p *plan.Plan) error {
	c := p.Changes[0]
	if c.Kind != "Provider" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, providercheck.Timeout)
	defer cancel()
	remains, listErr := b.providerChecker.RemainsAt(ctx, p.Before, c.Name)
	for _, pool := range remains.Groups {
		c.Losses = append(c.Losses, "the firewall group of the former pool "+pool+" is deleted")
	}
	remains.Groups = nil
	if abandoned := remains.Describe(listErr); abandoned != "" {
		c.Losses = append(c.Losses, "it would abandon "+abandoned)
	}
	return nil
}

// deleteProvider deletes a provider with its firewall groups. It refuses to leave anything else behind, unless asked to abandon it.
func (s *infraService) deleteProvider(ctx context.Context, req *provisionrv1.DeleteInfraRequest) (*provisionrv1.WriteResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	// Leave these cases to the state machine: it refuses to delete a provider that is in use, and answers a retry with its first
	// result.
	object := snapshot.Provider(req.Name)
	if object == nil || providerInUse(snapshot, req.Name) {
		return s.writeAsApprovedAndRespond(ctx, req, deleteObject(req.Kind, req.Name))
	}
	// Check the preconditions first, because the firewall groups are deleted before the commit.
	if err := s.checkPreconditions(ctx, deleteObject(req.Kind, req.Name)); err != nil {
		return nil, err
	}
	if req.Fingerprint != "" {
		p, err := s.feasiblePlan(ctx, snapshot, plan.Request{Delete: plan.DeletionOf(req.Kind, req.Name), Ask: s.planProviderDeletion})
		if err == nil {
			err = p.Bind(req.Fingerprint)
		}
		if err != nil {
			return nil, err
		}
	}
	remains, listErr := s.clearProvider(ctx, snapshot, req.Name)
	// A failure to list the resources is ignored in two cases: a cloud provider without a recorded account never had a machine, and
	// a provider is unreachable for good once the server that owns it has left the cluster.
	mayIgnoreListErr := object.GetStatus() == nil && snapshot.Member(spec.Owner(object)) == nil
	mayAbandon := req.Abandon || (listErr != nil && mayIgnoreListErr)
	abandoned := remains.Describe(listErr)
	if abandoned != "" && !mayAbandon {
		return nil, errs.New(errs.Conflict, "cannot delete provider %s: that would abandon %s", req.Name, abandoned).
			WithHint("%s; `provisionr delete provider %s --abandon` leaves them there", remains.Remedy(listErr), req.Name)
	}
	resp, err := s.writeAsApprovedAndRespond(ctx, req, deleteObject(req.Kind, req.Name))
	if err == nil && abandoned != "" {
		message := "provider " + req.Name + " was deleted, abandoning " + abandoned
		s.tryRecordEvent(ctx, event.ProviderAbandoned.New(message))
	}
	return resp, err
}

// clearProvider deletes the firewall groups at an unused provider, and returns what remains.
func (s *infraService) clearProvider(ctx context.Context, snapshot *state.Snapshot, name string) (providercheck.Remains, error) {
	providerCtx, cancel := context.WithTimeout(ctx, providercheck.Timeout)
	defer cancel()
	remains, err := s.providerChecker.RemainsAt(providerCtx, snapshot, name)
	p, lookupErr := s.Providers.Provider(name)
	groups, ok := p.(provider.FirewallGroups)
	if err != nil || !ok {
		return remains, cmp.Or(err, lookupErr)
	}
	remains.Groups = slices.DeleteFunc(remains.Groups, func(pool string) bool {
		if err := groups.DeleteFirewall(providerCtx, pool); err != nil {
			s.Logger.WarnContext(ctx, "cannot delete a firewall group", "provider", name, "pool", pool, "error", err)
			return false
		}
		message := "the firewall group of the former pool " + pool + " at provider " + name + " was deleted"
		s.tryRecordEvent(ctx, event.FirewallDeleted.New(message))
		return true
	})
	return remains, nil
}

// tryRecordEvent records an event. It only logs a failure, because the action that the event describes has already happened.
func (s *infraService) tryRecordEvent(ctx context.Context, e *provisionrv1.Event) {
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
