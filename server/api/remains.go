package api

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// remains are the cluster's resources at a provider that has no machines.
type remains struct {
	// instances and disks by name, and the pools that have a firewall group.
	instances, disks, groups []string
}

// describe names the remains, or returns "". unknown is why they could not be listed, or nil.
func (r remains) describe(unknown error) string {
	if unknown != nil {
		return "whatever is left there, which cannot be listed: " + unknown.Error()
	}
	var parts []string
	add := func(what string, names []string) {
		if len(names) > 0 {
			parts = append(parts, what+" "+text.Few(names))
		}
	}
	add("the instances", r.instances)
	add("the kept disks", r.disks)
	add("the firewall groups of the pools", r.groups)
	return strings.Join(parts, "; ")
}

// remainsAt lists what the cluster has at a provider. It omits what belongs to another provider that shares the account.
func (b *base) remainsAt(ctx context.Context, snapshot *state.Snapshot, name string) (r remains, err error) {
	p, err := b.providerOf(ctx, snapshot, name)
	if err != nil {
		return r, err
	}
	for i, err := range p.List(ctx) {
		if err != nil {
			return r, err
		}
		if at := snapshot.Machine(i.MachineID).GetSpec().GetProvider(); i.State != provider.Gone && cmp.Or(at, name) == name {
			r.instances = append(r.instances, i.ProviderID)
		}
	}
	disks, err := provider.KeptDisks(ctx, p, "")
	if err != nil {
		return r, err
	}
	for _, d := range disks {
		if at := snapshot.Machine(d.GetMachine()).GetSpec().GetProvider(); cmp.Or(at, name) == name {
			r.disks = append(r.disks, diskName(name, d)+" of "+d.GetSlot())
		}
	}
	if groups, ok := p.(provider.FirewallGroups); ok {
		r.groups, err = groups.Firewalls(ctx)
	}
	r.groups = slices.DeleteFunc(r.groups, func(pool string) bool {
		return snapshot.Pool(pool) != nil && state.ProviderName(snapshot.Pool(pool)) != name
	})
	return r, err
}

// planProviderDeletion adds what a provider's deletion would delete with it, and what stands in its way.
func (b *base) planProviderDeletion(ctx context.Context, snapshot *state.Snapshot, c *provisionrv1.Change) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	left, unknown := b.remainsAt(ctx, snapshot, c.Name)
	for _, pool := range left.groups {
		c.Losses = append(c.Losses, "the firewall group of the former pool "+pool+" is deleted")
	}
	left.groups = nil
	if what := left.describe(unknown); what != "" {
		c.Losses = append(c.Losses, "it would abandon "+what)
	}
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
		return s.written(ctx, req.RequestId, deleteObject(req.Kind, req.Name))
	}
	left, unknown := s.clearProvider(ctx, snapshot, req.Name)
	// No machine was ever seen through a cloud provider without an account, and nobody can reach one whose owner has left.
	hopeless := object.GetStatus() == nil && snapshot.Member(spec.Owner(object)) == nil
	what := left.describe(unknown)
	if what != "" && !req.Abandon && (unknown == nil || !hopeless) {
		return nil, errs.New(errs.Conflict, "cannot delete provider %s: that would abandon %s", req.Name, what).
			WithHint("%s; `provisionr delete provider %s --abandon` leaves them there", left.remedy(unknown), req.Name)
	}
	written, err := s.written(ctx, req.RequestId, deleteObject(req.Kind, req.Name))
	if err == nil && what != "" {
		s.note(ctx, &provisionrv1.Event{Reason: "ProviderAbandoned", Warning: true, Message: "provider " + req.Name + " was deleted, abandoning " + what})
	}
	return written, err
}

func (r remains) remedy(unknown error) string {
	switch {
	case unknown != nil:
		return "try again when the provider answers for its account"
	case len(r.disks) > 0:
		return "delete each disk with `provisionr delete disk`"
	case len(r.instances) > 0:
		return "try again in ten minutes, when the servers have deleted the instances"
	}
	return "try again when nothing uses the groups any more"
}

// clearProvider deletes the firewall groups at an unused provider, and returns what remains.
func (s *infraService) clearProvider(ctx context.Context, snapshot *state.Snapshot, name string) (remains, error) {
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	left, err := s.remainsAt(asking, snapshot, name)
	p, missing := s.Providers.Provider(name)
	groups, ok := p.(provider.FirewallGroups)
	if err != nil || !ok {
		return left, cmp.Or(err, missing)
	}
	left.groups = slices.DeleteFunc(left.groups, func(pool string) bool {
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
	command := &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{RecordEvent: &raftlogv1.RecordEvent{Event: e}}}
	if _, err := s.Proposer.Do(ctx, auth.CallerOf(ctx), newID(), command); err != nil {
		s.Logger.WarnContext(ctx, "cannot record an event", "message", e.GetMessage(), "error", err)
	}
}

func providerInUse(snapshot *state.Snapshot, name string) bool {
	for p := range snapshot.Pools() {
		if state.ProviderName(p) == name {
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
