package api

import (
	"cmp"
	"context"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/workflow"
)

// Preview plans what a step of a run would apply, on the state that the run's earlier steps will leave.
func (a *Actor) Preview(ctx context.Context, who *provisionrv1.Caller, p workflow.Proposal) (*workflow.Preview, error) {
	ctx, err := a.as(ctx, who)
	if err != nil {
		return nil, err
	}
	s, caller, now := &manifestService{base: a.base}, auth.CallerOf(ctx), a.base.State.Read()
	if err := cmp.Or(prepare(ctx, p.Objects), mayApply(caller, p.Objects)); err != nil {
		return nil, err
	}
	before := now
	if len(p.Earlier) > 0 {
		if before, err = s.request(ctx, now, plan.Request{}).Try(p.Earlier); err != nil {
			return nil, err
		}
	}
	r := plan.Request{Apply: p.Objects}
	if p.Thorough && len(p.Earlier) == 0 { // Providers and machines can only speak of the present.
		r.Ask = s.inquire
	}
	planned, err := s.feasible(ctx, before, r)
	if err != nil {
		return nil, err
	}
	if r.Ask != nil {
		s.interrupts(ctx, planned)
	}
	applied := slices.DeleteFunc(slices.Clone(p.Earlier), func(earlier *provisionrv1.Object) bool {
		return slices.ContainsFunc(p.Objects, func(o *provisionrv1.Object) bool { return workflow.NameOf(o) == workflow.NameOf(earlier) })
	})
	return &workflow.Preview{Changes: planned.Changes, Applied: append(applied, planned.Objects...)}, nil
}
